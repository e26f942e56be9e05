// Package metrics tells what a node and its pairs do, in numbers: for
// Prometheus, and as a short history for people who look now.
//
// It counts nothing itself. A Snapshot is taken of what the data paths and
// drivers count anyhow; the table families says which of it is a metric, and
// Series makes rates and quantiles over the last seconds of it.
package metrics

import (
	"time"

	"colod/coordinator/api"
	"colod/coordinator/tally"
	"colod/proxy"
)

// Snapshot is a node at one moment.
type Snapshot struct {
	Node, Version string
	Since         time.Time            // start of this colod
	CertExpires   time.Time            // of the node's certificate
	EtcdExpires   map[string]time.Time // of the certificate of each member of etcd, by its address
	EventsLost    uint64               // that could not be kept on disk
	Supervision   Supervision
	Parts         []api.SupervisedPart // with their reasons, for messages
	Pairs         []Pair
	Peers         []api.Peer // that any of the pairs has
}

// Supervision is how the parts of a node are. Counters count since colod started.
type Supervision struct {
	Parts             map[string]uint64 // by state
	Failures, Actions map[string]uint64 // by kind of part
	HeartbeatRestarts uint64            // of the process that exchanges them
	Arbiter           *Arbiter          // nil: not known yet
	StorageLow        bool              // a file system of the images or of state_dir is nearly full
}

// Arbiter is whether a takeover would find the arbiter ready.
type Arbiter struct {
	Ready   bool
	Problem string // with its cure, in one sentence; "" while Ready
}

// Pair is one pair at one moment: all that is counted of it anyhow, since colod started.
type Pair struct {
	Status  *api.PairStatus
	Traffic proxy.Stats // of all network cards
	Cards   []Card      // of a guest with several
	Took    tally.Hists // by checkpoints
	Reports api.ReportStats
	Crashes map[string]uint64 // of the guest here, by kind
	Faults  uint64            // takeovers, lost secondaries and failed starts that this host has seen
}

// Card is one of several network cards of a guest.
type Card struct {
	MAC string
	proxy.Stats
}
