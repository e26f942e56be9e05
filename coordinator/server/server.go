// Package server shows a node to people and programs: the API on a unix socket and over TLS, events, metrics and the page.
package server

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/audit"
	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/history"
	"colod/coordinator/metrics"
	"colod/coordinator/registry"
	"colod/coordinator/supervise"
	"colod/coordinator/trial"
	"colod/coordinator/web"
	"colod/internal/certs"
	"colod/internal/site/health/alerts"
)

// servedNode is the node that a server shows, and asks for what people want.
type servedNode interface {
	witnessNode
	siteNode
	Status() api.NodeStatus
	Cluster(context.Context) api.Cluster
	Stop(withGuests bool)
	HandOver(ctx context.Context, within time.Duration) error
	PairStatus(name string) (api.PairStatus, bool)
	Drivers() []*driver.Driver
	Driver(pair string) *driver.Driver
	PairNames() []string
	Connected(node string) bool
	IsCutOff(node string) bool
	Registry() registry.Registry
	// ArbiterCertificates are the ends of the certificates that the arbiter's members show, by their addresses.
	ArbiterCertificates() map[string]time.Time
	// Peer is what a connected node has said of itself; nil if it is not connected, or has said nothing yet.
	Peer(node string) *registry.Node
	// DialAPI makes a connection to another node on which it answers requests that are passed on.
	DialAPI(ctx context.Context, node string) (net.Conn, error)
	TestNotify(context.Context) ([]api.NotifyTry, error)
	Reload(by string) (api.ReloadAnswer, error)
	Trial() *trial.Node
}

// Options are what a server is made of.
type Options struct {
	Node        servedNode
	Config      *config.Config
	Version     string
	Program     string    // colod's own file; "": the server runs no commands
	Since       time.Time // start of this colod
	Identity    *certs.Identity
	Audit       *audit.Log
	Supervision *supervise.Supervisor
	Log         zerolog.Logger
}

// Server is what people and programs see of a node: the API on a unix socket and, if configured, over TLS; events and
// records of checkpoints, which it keeps; metrics, rates of the last minutes, and the page.
type Server struct {
	node    servedNode
	cfg     *config.Config
	version string
	program string
	since   time.Time
	id      *certs.Identity
	audit   *audit.Log
	sup     *supervise.Supervisor
	log     zerolog.Logger

	hub    *hub
	kept   *history.Store[api.Event]
	ckpts  *ckptHistory
	series *metrics.Series
	latest atomic.Pointer[metrics.Snapshot]
	trends atomic.Pointer[[]alerts.Finding] // that have lasted until the latest sample
	cache  overviewCache

	operations sync.Map   // of each VM, by its name
	exporting  sync.Mutex // held while a report is exported

	routes *routes // nil before Open
	local  *socket
	remote *remote // nil before Open
	nodes  *nodes

	ctx     context.Context // ends before the servers do, for endless answers
	cancel  context.CancelFunc
	quit    chan struct{} // ends the samples
	wg      sync.WaitGroup
	stopped sync.Once
}

// sampleEvery is the time between two points of the series.
const sampleEvery = time.Second

func New(o Options) *Server {
	s := &Server{
		node: o.Node, cfg: o.Config, version: o.Version, program: o.Program, since: o.Since, id: o.Identity, audit: o.Audit, sup: o.Supervision, log: o.Log,
		hub: newHub(), series: metrics.NewSeries(), quit: make(chan struct{}),
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.nodes = s.newNodes()
	return s
}

// Open takes the API's socket and addresses, and opens what is kept. Nothing is answered before serve. What was opened is
// closed by stop and close, also after an error.
func Open(o Options) (*Server, error) {
	s := New(o)
	var err error
	// The socket comes first: it is also the lock against a second colod.
	if s.local, err = takeSocket(s.cfg.API.Socket, s.log); err != nil {
		return s, err
	}
	// New events go on counting from the last.
	s.kept, err = history.Open[api.Event](filepath.Join(s.cfg.StateDir, "events"), history.Options{})
	if err == nil {
		err = s.kept.Read(func(e api.Event) bool { s.hub.last = max(s.hub.last, e.ID); return true })
	}
	if err != nil { // what only looks back keeps no guest from running
		s.log.Error().Err(err).Msg("older events cannot be read, and new ones may not be kept")
		s.hub.last = max(s.hub.last, uint64(time.Now().UnixMilli())) // above all that were given
	}
	s.hub.keep = s.kept.Add
	s.ckpts = openCkptHistory(s.cfg.StateDir, s.log)
	s.routes = s.Routes()
	s.local.http.Handler = web.Local(s.routes)
	s.remote = s.openRemote(s.routes)
	return s, nil
}

// Publish tells of a change of a pair's state.
func (s *Server) Publish(e api.Event, routine bool) { s.hub.publish(e, routine) }

// Serve begins to take samples and to answer.
func (s *Server) Serve() {
	s.wg.Go(func() {
		t := time.NewTicker(sampleEvery)
		defer t.Stop()
		var past alerts.Evaluator
		for {
			snap := s.snapshot(s.node.Status())
			trends := past.FindTrends(time.Now(), &snap)
			s.trends.Store(&trends)
			s.series.Add(time.Now(), &snap)
			s.latest.Store(&snap)
			s.ckpts.keep(s.node.Drivers())
			select {
			case <-s.quit:
				return
			case <-t.C:
			}
		}
	})
	s.wg.Go(func() {
		if err := s.local.serve(); err != nil {
			s.log.Error().Err(err).Msg("the API ended")
		}
	})
	s.wg.Go(s.copyLogs)
	s.wg.Go(func() {
		if err := s.nodes.serve(); err != nil {
			s.log.Error().Err(err).Msg("the API between hosts ended")
		}
	})
	if s.remote != nil {
		s.wg.Go(func() { s.remote.serve(s.ctx) })
	}
}

// Stop ends what looks at the drivers; close, after their end, the rest.
func (s *Server) Stop() error {
	var err error
	s.stopped.Do(func() {
		s.cancel()
		close(s.quit)
		if s.local != nil {
			err = s.local.close()
		}
		err = errors.Join(err, s.nodes.close())
		s.wg.Wait()
		if s.remote != nil {
			s.remote.close()
		}
		s.ckpts.keep(s.node.Drivers())
	})
	return err
}

func (s *Server) Close() error {
	return errors.Join(s.kept.Close(), s.ckpts.close())
}
