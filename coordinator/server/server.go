// Package server is the daemon's HTTP API, with its events, its metrics and the web page. The
// command line uses it on a unix socket (socket.go), and browsers and remote programs over TLS
// (remote.go). routes.go lists the routes. Most handlers check the request, call the VM's driver,
// and write the outcome into the audit log.
//
// A request may be made on any host, so hosts also serve each other, with a shorter list of routes
// (newHostServer). A request gets to another host in one of three ways. If only the primary's host
// can answer, it is passed on to that host (primary.go). If this host does not have the VM, it is
// relayed to a host that has (relay.go). If its path names a host, it goes there (hosts.go).
package server

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/health/alerts"
	"colod/coordinator/health/audit"
	"colod/coordinator/health/events"
	"colod/coordinator/health/metrics"
	"colod/coordinator/peer"
	"colod/coordinator/roster"
	"colod/coordinator/server/web"
	"colod/coordinator/site/witnessmove"
	"colod/coordinator/trial"
	"colod/coordinator/witness/registry"
	"colod/internal/certs"
	"colod/internal/util/coarse"
	"colod/internal/util/history"
)

// Daemon has what concerns the whole host, and so needs several of its parts.
type Daemon interface {
	Status() api.NodeStatus
	VMStatus(name string) (api.PairStatus, bool)
	Cluster(context.Context) api.Cluster
	Stop(withVMs bool)
	HandOver(ctx context.Context, within time.Duration) error
	TestNotify(context.Context) ([]api.NotifyTry, error)
	// CheckWitness returns why the witness would not accept a takeover by this host now.
	CheckWitness(context.Context) error
	AcceptWitness(ctx context.Context, site witnessmove.Site, force bool) (api.WitnessAnswer, error)
	AnswerWitness(ctx context.Context, move *witnessmove.Move) (witnessmove.Report, error)
}

// Options are the parts of the daemon that a server uses.
type Options struct {
	Daemon      Daemon
	Roster      *roster.Roster
	Peers       *peer.Set
	Timeline    *events.Shared
	Trial       *trial.Trials
	Witness     roster.Witness
	Registry    registry.Registry // nil if this kind of witness has none
	Config      *config.Config
	Version     string
	Program     string    // colod's executable; if it is "", the server runs no commands
	Since       time.Time // start of this colod
	Identity    *certs.Identity
	Audit       *audit.Log
	Supervision *supervise.Supervisor
	Log         zerolog.Logger
}

// Server serves one host's API on a unix socket and, if configured, over TLS. It also stores the
// host's events and the records of checkpoints, and samples the metrics for the charts of the last
// minutes.
type Server struct {
	daemon   Daemon
	roster   *roster.Roster
	peers    *peer.Set
	timeline *events.Shared
	trial    *trial.Trials
	witness  roster.Witness
	registry registry.Registry // nil if this kind of witness has none

	cfg     *config.Config
	version string
	program string
	since   time.Time
	id      *certs.Identity
	audit   *audit.Log
	sup     *supervise.Supervisor
	log     zerolog.Logger

	hub    *hub
	kept   *history.Store[api.Event] // the events on disk
	ckpts  *ckptHistory
	series *metrics.Series                  // the points of the charts
	latest atomic.Pointer[metrics.Snapshot] // the newest sample of the metrics
	trends atomic.Pointer[[]alerts.Finding] // lasting problems, as of the latest sample
	cache  overviewCache

	operations sync.Map   // a VM's name to its *operations
	exporting  sync.Mutex // held while a report is exported

	tokens    *web.Tokens
	tokenEnds cached[map[string]time.Time]

	routes   *routes // nil before Open
	local    *socket
	page     *socket     // nil if it could not be opened
	remote   *remote     // nil before Open
	forHosts *hostServer // the API for other hosts

	ctx     context.Context // ends before the HTTP servers do, and so ends streaming responses
	cancel  context.CancelFunc
	quit    chan struct{} // is closed to end the sampling and copyLogs
	wg      sync.WaitGroup
	stopped sync.Once
}

// sampleEvery is the time between two points of the series.
const sampleEvery = time.Second

// New returns a server that listens nowhere, and stores nothing on disk. The daemon uses [Open].
func New(o Options) *Server {
	s := &Server{
		daemon: o.Daemon, roster: o.Roster, peers: o.Peers, timeline: o.Timeline, trial: o.Trial, witness: o.Witness, registry: o.Registry,
		cfg: o.Config, version: o.Version, program: o.Program, since: o.Since, id: o.Identity, audit: o.Audit, sup: o.Supervision, log: o.Log,
		hub: newHub(), series: metrics.NewSeries(), quit: make(chan struct{}),
		tokens: web.NewTokens(o.Config.API.Tokens, siteTokensFile(o.Config)),
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.forHosts = s.newHostServer()
	return s
}

// Open returns a server that has bound the API's socket and address, and opened the stored events
// and checkpoints. It answers no request before Serve. The caller must call Stop and Close, also
// after an error.
func Open(o Options) (*Server, error) {
	s := New(o)
	var err error
	// The socket comes first: it is also the lock against a second colod.
	if s.local, err = takeSocket(s.cfg.API.Socket, s.log); err != nil {
		return s, err
	}
	// The IDs of new events continue after the highest stored one.
	s.kept, err = history.Open[api.Event](filepath.Join(s.cfg.StateDir, "events"), history.Options{})
	if err == nil {
		err = s.kept.Read(func(e api.Event) bool { s.hub.last = max(s.hub.last, e.ID); return true })
	}
	if err != nil { // a damaged history must not keep VMs from running
		s.log.Error().Err(err).Msg("older events cannot be read, and new ones may not be kept")
		s.hub.last = max(s.hub.last, uint64(time.Now().UnixMilli())) // above all earlier IDs
	}
	s.hub.keep = s.kept.Add
	s.ckpts = openCkptHistory(s.cfg.StateDir, s.log)
	s.routes = s.Routes()
	s.local.http.Handler = web.Local(s.routes)
	s.page, s.remote = s.openPage(), s.openRemote(s.routes)
	s.roster.WatchListen(s.SetListen)
	return s, nil
}

// Publish sends an event about a VM to the readers of events. It also stores the event, unless that
// is routine, such as the beginning or end of a checkpoint.
func (s *Server) Publish(e api.Event, routine bool) { s.hub.publish(e, routine) }

// Serve starts the goroutines that sample the metrics, copy console logs and answer requests.
func (s *Server) Serve() {
	s.wg.Go(func() {
		var past alerts.Evaluator
		for {
			snap := s.snapshot(s.daemon.Status())
			trends := past.FindTrends(time.Now(), &snap)
			s.trends.Store(&trends)
			s.series.Add(time.Now(), &snap)
			s.latest.Store(&snap)
			s.ckpts.keep(s.roster.Drivers())
			select {
			case <-s.quit:
				return
			case <-coarse.After(sampleEvery):
			}
		}
	})
	s.wg.Go(func() {
		if err := s.local.serve(); err != nil {
			s.log.Error().Err(err).Msg("the API ended")
		}
	})
	if s.page != nil {
		s.wg.Go(func() {
			if err := s.page.serve(); err != nil {
				s.log.Error().Err(err).Msg("the web page for ssh tunnels ended")
			}
		})
	}
	s.wg.Go(s.copyLogs)
	s.wg.Go(func() {
		if err := s.forHosts.serve(); err != nil {
			s.log.Error().Err(err).Msg("the API between hosts ended")
		}
	})
	if s.remote != nil {
		s.wg.Go(func() { s.remote.serve(s.ctx) })
	}
}

// Stop ends the API and everything else that uses the drivers. Events can still be published. Call
// Close after the drivers have ended.
func (s *Server) Stop() error {
	var err error
	s.stopped.Do(func() {
		s.cancel()
		close(s.quit)
		// The API's socket comes last, because its lock keeps the next colod out.
		for _, sock := range []*socket{s.page, s.local} {
			if sock != nil {
				err = errors.Join(err, sock.close())
			}
		}
		err = errors.Join(err, s.forHosts.close())
		s.wg.Wait()
		if s.remote != nil {
			s.remote.close()
		}
		s.ckpts.keep(s.roster.Drivers())
	})
	return err
}

// Close closes the files of events and checkpoints.
func (s *Server) Close() error {
	return errors.Join(s.kept.Close(), s.ckpts.close())
}
