package api

import (
	"time"

	"colod/compare/report"
	"colod/coordinator/api/verdict"
	"colod/coordinator/config"
)

// Overview is the whole site as one host sees it: all hosts, the witness, and each VM with the
// figures of its primary.
type Overview struct {
	Node string `json:"node"` // host that answers
	// Addresses of the witness (etcd); empty if a file serves as the witness.
	Witness []string        `json:"witness"`
	Hosts   []OverviewHost  `json:"hosts"`
	Guests  []OverviewGuest `json:"guests"` // the VMs
	// Whether the hosts can use the witness.
	WitnessVerdict *verdict.Verdict `json:"witness_verdict,omitempty"`
}

// OverviewHost is one host of the site.
type OverviewHost struct {
	Name string `json:"name"`
	Up   bool   `json:"up"` // this host is the answering host, or is connected with it
	// Why the host could not be asked; its other values are then the last known values, or absent.
	Problem  string    `json:"problem,omitempty"`
	Version  string    `json:"version,omitempty"`
	Since    time.Time `json:"since,omitzero"` // when colod started on this host
	CPUs     int       `json:"cpus,omitempty"`
	MemTotal uint64    `json:"mem_total,omitempty"` // bytes
	MemFree  uint64    `json:"mem_free,omitempty"`  // bytes available for VMs
	// File systems that hold the images and state_dir.
	Storage     []FileSystem     `json:"storage,omitempty"`
	Supervision []SupervisedPart `json:"supervision,omitempty"`
	Warnings    []config.Problem `json:"warnings,omitempty"`
	// URL of the host's web page; absent if api.listen is not set.
	Page string `json:"page,omitempty"`
	// When the host's certificate expires.
	CertificateEnd time.Time `json:"certificate_end,omitzero"`
	// When the first of the witness's certificates expires, as far as this host has seen them.
	WitnessCertificateEnd time.Time `json:"witness_certificate_end,omitzero"`
	// Condition of the host; what concerns a VM or the witness is in their own verdicts.
	Verdict *verdict.Verdict `json:"verdict,omitempty"`
}

// FileSystem is the space on one file system of a host.
type FileSystem struct {
	Path string `json:"path"` // path of a directory on the file system
	Size uint64 `json:"size"` // bytes
	Free uint64 `json:"free"` // bytes
}

// OverviewGuest is one VM of the site.
type OverviewGuest struct {
	// The VM's status on the primary's host, unless note is present. Its last_backup and its
	// disks.verified are the newest of all hosts.
	Status  PairStatus `json:"status"`
	Primary string     `json:"primary"` // host that runs the VM, or ran it last
	// Why the figures are not those of the primary.
	Note string `json:"note,omitempty"`
	// No host of the VM can be reached, so the state is the last known state.
	Stale bool `json:"stale,omitempty"`
	// The answering host is one of the VM's hosts, and so accepts operations on the VM.
	Here    bool          `json:"here"`
	Machine *GuestMachine `json:"machine,omitempty"`
	Cost    *Cost         `json:"cost,omitempty"`
	// The VM's newest crash that any host keeps.
	Crash     *Crash `json:"crash,omitempty"`
	CrashNode string `json:"crash_node,omitempty"` // host that keeps that crash
	// The VM's kept images on all hosts that answer.
	Kept []KeptImage `json:"kept,omitempty"`
	// The other data of the VM that only one host may have, on all hosts that answer.
	OnOneHost []KeptImage `json:"on_one_host,omitempty"`
}

// GuestMachine is the virtual hardware of a VM.
type GuestMachine struct {
	Nodes  []string      `json:"nodes"`  // hosts that the VM's description lists
	Memory uint64        `json:"memory"` // bytes
	SMP    int           `json:"smp"`    // processors
	Disks  []MachineDisk `json:"disks"`
	Cards  []MachineCard `json:"cards"`
}

// MachineDisk is a disk of a VM.
type MachineDisk struct {
	Path string `json:"path"`
	Size int64  `json:"size"` // size that the VM sees, in bytes
	Kind string `json:"kind"` // replicated or shared
}

// MachineCard is a network card of a VM.
type MachineCard struct {
	MAC    string `json:"mac"`
	Bridge string `json:"bridge"`
	// Addresses seen in the VM's traffic, or reported by the guest agent.
	IPs []string `json:"ips,omitempty"`
}

// Cost is what protection has cost a VM lately, on average.
type Cost struct {
	Seconds int `json:"seconds"` // length of the measured period, at most 60
	// Share of the time in which checkpoints paused the VM, from 0 to 1.
	Paused float64 `json:"paused"`
	// Share of the time from the request of a checkpoint to the release of the output; includes the
	// pause.
	Waiting     float64 `json:"waiting"`
	Checkpoints float64 `json:"checkpoints"` // per second
	// Bytes per second between the hosts: memory, disk writes, input and comparison.
	Wire float64 `json:"wire"`
	// Bytes that the secondary may need on its host: the VM's memory, and room for a checkpoint
	// that is being received.
	Memory uint64 `json:"memory,omitempty"`
}

// GuestDetails is what one host keeps on disk about a VM.
type GuestDetails struct {
	Node string `json:"node"` // name of the host
	// The last 50 divergence reports, oldest first, without the bytes that the VM sent.
	Reports []report.Report `json:"reports"`
	// Number of divergences by cause, since colod started.
	Causes map[string]uint64 `json:"causes"`
	// The causes of the last 500 divergence reports in each service; only with by_service=true.
	ByService []report.ServiceCause `json:"by_service,omitempty"`
	Snapshots []Snapshot            `json:"snapshots"`
	// Why the snapshots cannot be listed.
	NoSnapshots string `json:"no_snapshots,omitempty"`
	// All keys of the VM, with the values in force on this host; the values of vm.env and
	// fencing.command are hidden.
	Settings map[string]string `json:"settings,omitempty"`
}
