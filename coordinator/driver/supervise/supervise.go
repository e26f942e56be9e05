// Package supervise checks the parts of a host periodically, and detects a QEMU that hangs, a host
// that holds a VM back, or a secondary that has stopped sending. It only reports failures; the VM's
// pair machine decides what to do. A part is anything whose health a periodic check can tell
// (part.go).
//
// A system that hangs inside the VM is only reported, because it hangs in both copies. A VM that an
// operator has paused does not count as hung, because QEMU's monitor still answers.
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

// Supervisor checks the parts of this host. For each VM these are its event loop, its data path,
// its QEMU and the output of its copies. It also checks the other hosts and the network paths to
// them, the witness, and the heartbeats.
type Supervisor struct {
	// log receives the changes of state.
	log zerolog.Logger
	// ctx is the parent of all checks' contexts.
	ctx context.Context
	// cancel ends ctx. It is called with mu held, so that Add starts nothing after Close.
	cancel context.CancelFunc
	// work counts the goroutines that watch or check a part.
	work sync.WaitGroup

	// mu guards the fields below, and the state of each part.
	mu sync.Mutex
	// parts holds the supervised parts by name.
	parts map[string]*part
	// failures counts, by kind of part, how often one has entered the state Failed.
	failures map[string]uint64
	// actions counts, by kind of part, how often a failure was reported to a VM's pair machine.
	actions map[string]uint64
	// restarts counts the restarts of the heartbeat process.
	restarts uint64
}

// Start returns a Supervisor without any parts.
func Start(log zerolog.Logger) *Supervisor {
	s := &Supervisor{log: log, parts: map[string]*part{}, failures: map[string]uint64{}, actions: map[string]uint64{}}
	for _, k := range partKinds {
		s.failures[k], s.actions[k] = 0, 0
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Close ends the supervision. It cancels the running checks and waits for them.
func (s *Supervisor) Close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.work.Wait()
}

// Status returns the state of all parts, sorted by name.
func (s *Supervisor) Status() []api.SupervisedPart {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]api.SupervisedPart, 0, len(s.parts))
	for _, p := range s.parts {
		st := api.SupervisedPart{Part: p.Name, State: string(p.state), Since: p.since, Reason: p.reason, Expiring: p.expiring, Actions: p.actions}
		if p.actions > 0 {
			st.Last = reportAction + ": done"
		}
		out = append(out, st)
	}
	slices.SortFunc(out, func(a, b api.SupervisedPart) int { return strings.Compare(a.Part, b.Part) })
	return out
}

// PartWitness is the witness, as far as a takeover needs it. PartWitness/NAME is a part of it.
const PartWitness = "arbiter"

// PartCertificate is this host's TLS certificate.
const PartCertificate = "certificate"

// PartAPI is the API over TLS.
const PartAPI = "api"

// PartListen is the address at which other hosts reach this one.
const PartListen = "listen"

// PartStateDir is the directory for this host's persistent state.
const PartStateDir = "state_dir"

// PartStorage is the free space for the VMs' disk images.
const PartStorage = "storage"

// PartNotify is the prefix of the notification channels, which are named PartNotify/CHANNEL.
const PartNotify = "notify"

// partPace is a part of a VM that is in the state Failed while either host holds the VM back.
const partPace = "pace"

// VMPart returns the full name of a part of a VM.
func VMPart(vm, part string) string { return "pair/" + vm + "/" + part }

// The parts of a VM that colod cannot work without. systemd's watchdog is fed only while all of
// them respond.
const (
	PartLoop  = "loop"  // the driver's event loop
	PartProxy = "proxy" // the data path
)

// Vital returns the event loops and data paths that have been in the state Failed for at least
// long. On an overloaded host they still respond now and then, and are not returned, because a
// restart of colod would only make clients wait longer.
func (s *Supervisor) Vital(long time.Duration) (dead []string) {
	for _, p := range s.Status() {
		isVital := strings.HasPrefix(p.Part, "pair/") && (strings.HasSuffix(p.Part, "/"+PartLoop) || strings.HasSuffix(p.Part, "/"+PartProxy))
		if isVital && p.State == string(Failed) && time.Since(p.Since) >= long {
			dead = append(dead, p.Part)
		}
	}
	return dead
}
