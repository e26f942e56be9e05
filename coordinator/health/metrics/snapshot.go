// Package metrics reports in numbers what a host and its VMs do: for Prometheus, and as a short
// history for people.
//
// It counts nothing itself. A Snapshot collects what the data paths and drivers count anyway. The
// table in families.go turns a snapshot into metrics, and Series turns consecutive snapshots into
// rates and quantiles.
package metrics

import (
	"time"

	"colod/coordinator/api"
	"colod/coordinator/health/tally"
	"colod/proxy"
)

// Snapshot is the state of a host at one moment.
type Snapshot struct {
	Host, Version string
	Since         time.Time            // start of this colod
	CertExpires   time.Time            // of the host's certificate
	EtcdExpires   map[string]time.Time // of the certificate of each member of etcd, by its address
	TokenExpires  map[string]time.Time // of each token of the API that has an end, by its name
	EventsLost    uint64               // events that could not be stored on disk
	Supervision   Supervision
	Parts         []api.SupervisedPart // with their reasons, for messages
	VMs           []VM
	Peers         []api.Peer // the other hosts of all VMs
}

// Supervision is the health of a host's supervised parts. Counters count since colod started.
type Supervision struct {
	Parts             map[string]uint64 // by state
	Failures, Actions map[string]uint64 // by kind of part
	HeartbeatRestarts uint64            // restarts of the heartbeat process
	Witness           *Witness          // nil: not known yet
	// StorageLow says that a file system of the images or of state_dir is nearly full.
	StorageLow bool
}

// Witness says whether the witness is ready for a takeover.
type Witness struct {
	Ready   bool
	Problem string // the cause and its fix, in one sentence; "" while Ready
}

// VM is one VM at one moment, with all that has been counted for it since colod started.
type VM struct {
	Status  *api.PairStatus
	Traffic proxy.Stats // of all network cards
	Cards   []Card      // only for a VM with several cards
	Took    tally.Hists // durations of checkpoints
	Reports api.ReportStats
	Crashes map[string]uint64 // of the VM's copy on this host, by kind
	// Faults counts the takeovers, lost secondaries and failed starts that this host has seen.
	Faults uint64
}

// Card is one of several network cards of a VM.
type Card struct {
	MAC string
	proxy.Stats
}
