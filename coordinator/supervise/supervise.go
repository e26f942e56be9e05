// Package supervise watches the parts of a node and judges whether a VM hangs or a guest is silent.
package supervise

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
)

// Supervisor watches the parts of this node: of each pair its loop, its data
// path, its VM and what the guests say, the other nodes and the paths to them,
// the arbiter and the heartbeats.
type Supervisor struct {
	log    zerolog.Logger
	ctx    context.Context
	cancel context.CancelFunc
	work   sync.WaitGroup

	mu                sync.Mutex
	parts             map[string]*part
	failures, actions map[string]uint64 // by kind of part, since colod started
	restarts          uint64            // of the process of the heartbeats
}

func Start(log zerolog.Logger) *Supervisor {
	s := &Supervisor{log: log, parts: map[string]*part{}, failures: map[string]uint64{}, actions: map[string]uint64{}}
	for _, k := range partKinds {
		s.failures[k], s.actions[k] = 0, 0
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Close ends the supervision; it waits for checks, whose contexts end.
func (s *Supervisor) Close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.work.Wait()
}

// Status tells of all parts, sorted by name.
func (s *Supervisor) Status() []api.SupervisedPart {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]api.SupervisedPart, 0, len(s.parts))
	for _, p := range s.parts {
		st := api.SupervisedPart{Part: p.Name, State: string(p.state), Since: p.since, Reason: p.reason, Expiring: p.expiring, Actions: p.actions}
		if p.actions > 0 {
			st.Last = tellPair + ": done"
		}
		out = append(out, st)
	}
	slices.SortFunc(out, func(a, b api.SupervisedPart) int { return strings.Compare(a.Part, b.Part) })
	return out
}

// PartArbiter is the arbiter as a takeover needs it; PartArbiter/NAME is a part of it.
const PartArbiter = "arbiter"

// PartCertificate is what this node proves with who it is.
const PartCertificate = "certificate"

// PartAPI is the API over TLS.
const PartAPI = "api"

// PartListen is the address at which other nodes reach this one.
const PartListen = "listen"

// PartStateDir is the directory in which this node keeps what outlives colod.
const PartStateDir = "state_dir"

// PartStorage is the free space for the guests' images.
const PartStorage = "storage"

// PartNotify/WAY are the ways of messages to people.
const PartNotify = "notify"

func PairPart(pair, part string) string { return "pair/" + pair + "/" + part }

// The parts without which colod is of no use: systemd is told that it lives only
// while all of them answer.
const (
	PartLoop  = "loop"
	PartProxy = "proxy"
)

// Vital names the pairs' loops and data paths that have not answered once for at least this long. On a starved host they answer now and then:
// a restart of colod would only make clients wait longer.
func (s *Supervisor) Vital(long time.Duration) (dead []string) {
	for _, p := range s.Status() {
		own := strings.HasPrefix(p.Part, "pair/") && (strings.HasSuffix(p.Part, "/"+PartLoop) || strings.HasSuffix(p.Part, "/"+PartProxy))
		if own && p.State == string(Failed) && time.Since(p.Since) >= long {
			dead = append(dead, p.Part)
		}
	}
	return dead
}
