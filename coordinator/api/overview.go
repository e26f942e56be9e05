package api

import (
	"time"

	"colod/coordinator/config"
	"colod/internal/divergence/report"
	"colod/internal/site/health/verdict"
)

// Overview is the whole site as one node finds it: all hosts, the witness, and each guest with the
// figures of its primary.
type Overview struct {
	Node    string          `json:"node"`    // that answers
	Witness []string        `json:"witness"` // addresses of etcd; none with the arbiter file
	Hosts   []OverviewHost  `json:"hosts"`
	Guests  []OverviewGuest `json:"guests"`
	// WitnessVerdict says whether the hosts can use the witness.
	WitnessVerdict *verdict.Verdict `json:"witness_verdict,omitempty"`
}

// OverviewHost is one host of the site.
type OverviewHost struct {
	Name string `json:"name"`
	Up   bool   `json:"up"` // it is the answering node, or connected with it
	// Problem says why the host could not be asked. Its other values are then the last known, or
	// absent.
	Problem     string           `json:"problem,omitempty"`
	Version     string           `json:"version,omitempty"`
	Since       time.Time        `json:"since,omitzero"` // start of colod there
	CPUs        int              `json:"cpus,omitempty"`
	MemTotal    uint64           `json:"mem_total,omitempty"` // bytes
	MemFree     uint64           `json:"mem_free,omitempty"`  // bytes available for guests
	Storage     []FileSystem     `json:"storage,omitempty"`   // of the images and of state_dir
	Supervision []SupervisedPart `json:"supervision,omitempty"`
	Warnings    []config.Problem `json:"warnings,omitempty"`
	// Page is the URL of the host's web page; absent without api.listen.
	Page string `json:"page,omitempty"`
	// Verdict says how the host is. What concerns a VM or the witness is in their verdicts.
	Verdict *verdict.Verdict `json:"verdict,omitempty"`
}

// FileSystem is the space on one file system of a host.
type FileSystem struct {
	Path string `json:"path"` // of a directory on it
	Size uint64 `json:"size"` // bytes
	Free uint64 `json:"free"` // bytes
}

// OverviewGuest is one guest of the site.
type OverviewGuest struct {
	// Status is that of the primary's node, unless there is a note. Its last_backup is the newest
	// of all hosts.
	Status  PairStatus `json:"status"`
	Primary string     `json:"primary"` // node that runs the guest, or ran it last
	// Note says why the figures are not the primary's.
	Note string `json:"note,omitempty"`
	// Stale says that no host of the guest can be reached: the state is the last known.
	Stale bool `json:"stale,omitempty"`
	// Here says that the answering node has a part in the guest, and so accepts operations on it.
	Here    bool          `json:"here"`
	Machine *GuestMachine `json:"machine,omitempty"`
	Cost    *Cost         `json:"cost,omitempty"`
	// Crash is the newest that any host keeps, and CrashNode is that host.
	Crash     *Crash `json:"crash,omitempty"`
	CrashNode string `json:"crash_node,omitempty"`
	// Kept are the kept images of all hosts that answer.
	Kept []KeptImage `json:"kept,omitempty"`
}

// GuestMachine is the virtual hardware of a guest.
type GuestMachine struct {
	Nodes  []string      `json:"nodes"`  // that its description lists
	Memory uint64        `json:"memory"` // bytes
	SMP    int           `json:"smp"`    // processors
	Disks  []MachineDisk `json:"disks"`
	Cards  []MachineCard `json:"cards"`
}

// MachineDisk is a disk of a guest.
type MachineDisk struct {
	Path string `json:"path"`
	Size int64  `json:"size"` // that the guest sees, bytes
	Kind string `json:"kind"` // replicated or shared
}

// MachineCard is a network card of a guest.
type MachineCard struct {
	MAC    string   `json:"mac"`
	Bridge string   `json:"bridge"`
	IPs    []string `json:"ips,omitempty"` // seen in the guest's traffic, or reported by its agent
}

// Cost is what protection has cost a guest lately, on average.
type Cost struct {
	Seconds     int     `json:"seconds"`     // that were measured, at most 60
	Paused      float64 `json:"paused"`      // share of the time in which checkpoints paused the guest, from 0 to 1
	Waiting     float64 `json:"waiting"`     // share of the time from the request of a checkpoint to the release of the output; includes the pause
	Checkpoints float64 `json:"checkpoints"` // per second
	Wire        float64 `json:"wire"`        // bytes per second between the hosts: memory, disk writes, input and comparison
	// Memory is what the secondary may need on its host, in bytes: its own, and that of a
	// checkpoint on its way.
	Memory uint64 `json:"memory,omitempty"`
}

// GuestDetails is what one node keeps on disk about a guest.
type GuestDetails struct {
	Node      string            `json:"node"`
	Reports   []report.Report   `json:"reports"` // the last 50, oldest first, without the guest's bytes
	Causes    map[string]uint64 `json:"causes"`  // of divergences, since colod started
	Snapshots []Snapshot        `json:"snapshots"`
	// NoSnapshots says why snapshots cannot be listed.
	NoSnapshots string `json:"no_snapshots,omitempty"`
	// Settings are all keys of the VM with the values in force on this host. Those of vm.env and
	// fencing.command are hidden.
	Settings map[string]string `json:"settings,omitempty"`
}
