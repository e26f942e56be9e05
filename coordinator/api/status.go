// Package api is what programs exchange with a colod: the JSON types, and a client for its socket.
//
// The types are a stable interface: operators' scripts, the lab and the demo read them. So their
// names keep older words than the manual's: a pair or guest is a VM, a node is a host, the speaker
// is the primary, the standby is the secondary's host, and the arbiter is the witness. VMStatus
// describes the QEMU process of one copy.
//
// The comments of the JSON types and their fields are the descriptions in
// docs/reference/openapi.yaml.
package api

import (
	"time"

	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/internal/fallback"
	"colod/internal/site/health/verdict"
	"colod/internal/vmid"
)

// NodeStatus is what a node says of itself and its pairs.
type NodeStatus struct {
	Node    string       `json:"node"`
	Version string       `json:"version"`
	Since   time.Time    `json:"since"` // start of this colod
	Pairs   []PairStatus `json:"pairs"`
	// Supervision are the parts of the node that are watched, by name.
	Supervision []SupervisedPart `json:"supervision"`
	// Warnings are mistakes in the configuration with which colod runs, but is not safe; colod
	// config check refuses them.
	Warnings []config.Problem `json:"warnings,omitempty"`
	// Fallbacks are the ways in which this host works slower or weaker than the manual says, for
	// all its VMs.
	Fallbacks []fallback.Fallback `json:"fallbacks,omitempty"`
}

// PairStatus is where a node stands with one pair.
type PairStatus struct {
	Pair       string `json:"pair"`
	Node       string `json:"node"`
	State      string `json:"state"` // see docs/reference/states.md
	Role       string `json:"role"`  // none, speaker, secondary
	Speaker    string `json:"speaker"`
	Standby    string `json:"standby"`
	Generation uint64 `json:"generation"`
	Mode       string `json:"mode"`
	Peer       Peer   `json:"peer"`  // the other node of the session or the record, else the first of the list
	Peers      []Peer `json:"peers"` // all other nodes that have to do with the pair
	// Identity tells the VM from others with its name. It is absent until the host has reached the
	// witness once.
	Identity *vmid.VMIdentity `json:"identity,omitempty"`
	// Maintenance says why what happens by itself is held; nil = it is not.
	Maintenance *MaintenanceInfo `json:"maintenance,omitempty"`
	// Paused says that the guest stands still by its operator's wish.
	Paused bool `json:"paused,omitempty"`
	// Halted says why the VM has stopped by itself, such as after a crash of the guest's system, or
	// on a full disk.
	Halted string `json:"halted,omitempty"`
	// GraceMS is how long the VM may take to shut itself down.
	GraceMS int64 `json:"grace_ms,omitempty"`
	// Killed says why colod had to kill the VM instead of shutting it down. It is set while the VM
	// is stopped, and in the answer to a restart.
	Killed string `json:"killed,omitempty"`
	// Crashes are those of the guest of which this node keeps the last moment, the latest first.
	Crashes []Crash `json:"crashes,omitempty"`
	// Loses says what would be lost if the guest was started from this node's disks; "" while it
	// runs, or may run, on some node.
	Loses string `json:"loses,omitempty"`
	// Unreachable says why clients cannot reach the guest on this node, such as a bridge without a
	// carrier; "" if nothing is known of it.
	Unreachable string `json:"unreachable,omitempty"`
	// EndsWithHost says that the guest runs on this node and no other node has a copy: a reboot of
	// this host shuts it down.
	EndsWithHost bool `json:"ends_with_host,omitempty"`

	Checkpoints Checkpoints `json:"checkpoints"`
	Divergences Divergences `json:"divergences"`
	Released    Released    `json:"released"`
	HoldUS      Quantiles   `json:"hold_us"` // from the kernel's receipt to the release, microseconds

	// Pending are settings that wait for the next start of the guest, each as KEY=VALUE.
	Pending []string `json:"pending,omitempty"`
	// Undone names the settings that were taken back because the VM did not start with them, and
	// why.
	Undone string `json:"undone,omitempty"`

	// Fallbacks are the ways in which this VM runs or is protected slower or weaker than the manual
	// says, here or on its other host.
	Fallbacks []fallback.Fallback `json:"fallbacks,omitempty"`

	// Screen says that the guest has a screen.
	Screen bool `json:"screen,omitempty"`

	// Clock is that of the guest, on the node of the primary; nil for a guest without an agent of
	// which colod knows.
	Clock *GuestClock `json:"clock,omitempty"`
	// TimeLostMS is how long pauses have stopped the guest's clock at least, on the node of the
	// primary, while colod cannot set the clock.
	TimeLostMS int64 `json:"time_lost_ms,omitempty"`

	VM     *VMStatus     `json:"vm,omitempty"`
	Size   *GuestSize    `json:"size,omitempty"`   // where it differs from this node's configuration
	Queue  *QueuePlace   `json:"queue,omitempty"`  // while its copy waits for those of other VMs
	Memory *MemoryStatus `json:"memory,omitempty"` // copied from here, or being copied
	Disks  *DiskStatus   `json:"disks,omitempty"`  // of a guest with replicated ones in a session, or with a fault
	Backup *BackupStatus `json:"backup,omitempty"` // of the disks, under way on this node
	Path   PathInfo      `json:"path"`
	// LastBackup is the last regular backup that has failed on this node, or succeeded on any.
	LastBackup *BackupOutcome `json:"last_backup,omitempty"`
	// NewestBackup is the newest backup that has succeeded on any host, whoever made it.
	NewestBackup *BackupOutcome `json:"newest_backup,omitempty"`
	// BackupOverdue says, on the host that is to make them, that two nightly backups are missing.
	BackupOverdue string `json:"backup_overdue,omitempty"`
	// StoppedOn is the host that ran the guest last, if it is shut down and neither deleted nor
	// released.
	StoppedOn string `json:"stopped_on,omitempty"`
	// StartsAfter says why a guest that is off is to run again, such as "a reboot". colod starts it
	// as soon as it can.
	StartsAfter string `json:"starts_after,omitempty"`
	// Cards are the guest's network cards if it has several; path and released are of all of them.
	Cards  []CardStatus `json:"cards,omitempty"`
	Reason string       `json:"reason"` // why it is in this state
	// Cause is the kind of Reason, for programs: drained, must-keep-image, start-failed,
	// unusable-image or other. Earlier releases leave it out, and later ones may add values.
	Cause string    `json:"cause,omitempty"`
	Since time.Time `json:"since"` // of this state; a checkpoint does not count as a change
	// Problem says which part of the pair does not answer; the values are those that were known
	// last.
	Problem string `json:"problem,omitempty"`
	// Ended says why no host is to run the VM: stopped, deleted or released.
	Ended string `json:"ended,omitempty"`
	// Verdict says how the VM is as a whole, and is the same on every host. What other hosts
	// contribute may be a second old. It is absent in the answer to an operation.
	Verdict *verdict.Verdict `json:"verdict,omitempty"`
}

// GuestClock is the guest's clock compared with its host's.
type GuestClock struct {
	LagMS   *float64 `json:"lag_ms,omitempty"`  // how far it is behind, below 0 if it is ahead; nil: unknown
	Set     uint64   `json:"set"`               // how often colod has set it forward
	Problem string   `json:"problem,omitempty"` // why it cannot be read or set
	// Answered is when the guest's agent last told the time.
	Answered time.Time `json:"answered,omitzero"`
}

// MaintenanceInfo is a pair's maintenance mode.
type MaintenanceInfo struct {
	Why   string    `json:"why"`
	Since time.Time `json:"since"`
}

// PeerPath is one path to another node, as the heartbeats see it.
type PeerPath struct {
	Path     int     `json:"path"` // 0 is that of the node's address
	Local    string  `json:"local"`
	Addr     string  `json:"addr"`
	Up       bool    `json:"up"`
	RTTP50US float64 `json:"rtt_p50_us"` // of the last 512, microseconds
	RTTP99US float64 `json:"rtt_p99_us"`
	Sent     uint64  `json:"sent"`
	Lost     uint64  `json:"lost"`
	HeardMS  float64 `json:"heard_ms"`          // ago; below 0: never
	Trouble  string  `json:"trouble,omitempty"` // full or lossy, by the last 512 round trips
	Error    string  `json:"error,omitempty"`
}

// Peer is another node as seen from here.
type Peer struct {
	Node    string  `json:"node"`
	Up      bool    `json:"up"`
	RTTUS   float64 `json:"rtt_us"` // of heartbeats, microseconds
	Version string  `json:"version,omitempty"`
	// Error is why there is no connection, such as a certificate that does not fit.
	Error string `json:"error,omitempty"`

	State string     `json:"state,omitempty"` // of the pair there, as it said last
	Ready bool       `json:"ready,omitempty"` // would run a secondary
	Paths []PeerPath `json:"paths,omitempty"`
}

// Checkpoints counts the checkpoints taken here as speaker, since colod started.
type Checkpoints struct {
	Count   uint64            `json:"count"`
	Reasons map[string]uint64 `json:"reasons"`  // a checkpoint may have several
	PauseMS Quantiles         `json:"pause_ms"` // as clients notice it: from the request to the release of output, of the last 4096
	CostMS  float64           `json:"cost_ms"`  // moving average from the request to the release
	Bytes   uint64            `json:"bytes"`    // state sent, without the first copy
	// StopMS is for how long the VM itself was paused, since colod started.
	StopMS *Quantiles `json:"stop_ms,omitempty"`
	// PhasesMS are buffer, request, transfer, load and release, which follow each other, and delay,
	// their sum; since colod started.
	PhasesMS map[string]Quantiles `json:"phases_ms,omitempty"`
	Last     *CheckpointRecord    `json:"last,omitempty"`
	// MaxPauseMS is checkpoint.max_pause. SlowedPercent is the share of time that checkpoints take
	// at present, if the guest changes memory so fast that this bound decides their interval.
	MaxPauseMS    float64 `json:"max_pause_ms,omitempty"`
	SlowedPercent int     `json:"slowed_percent,omitempty"`
	// Recent is the number of checkpoints in the last minute: at least the newest one, and at
	// most 1024. It is absent unless the VM is protected.
	Recent int `json:"recent,omitempty"`
	// Missed is how many of the recent checkpoints took longer than checkpoint.max_pause, from the
	// request until output flows again.
	Missed int `json:"missed,omitempty"`
	// MissedLongestMS is the longest of these pauses.
	MissedLongestMS float64 `json:"missed_longest_ms,omitempty"`
	// MissedAdvice names its cause, and what would help. It is a text for people.
	MissedAdvice string `json:"missed_advice,omitempty"`
}

// Divergences counts the differences between the two guests' output.
type Divergences struct {
	Count    uint64            `json:"count"`
	ByReason map[string]uint64 `json:"by_reason"`
	Last     *DivergenceInfo   `json:"last,omitempty"`
}

// DivergenceInfo is one divergence.
type DivergenceInfo struct {
	Reason      string `json:"reason"`
	Flow        string `json:"flow"`
	Epoch       uint32 `json:"epoch"`
	Exact       bool   `json:"exact"` // position and frame_offset are valid
	Position    uint64 `json:"position"`
	FrameOffset int    `json:"frame_offset"`
	Primary     string `json:"primary,omitempty"`   // bytes from the position on, hexadecimal
	Secondary   string `json:"secondary,omitempty"` // the same of the other side
	Detail      string `json:"detail,omitempty"`
}

// Released counts what was let out, since colod started.
type Released struct {
	Frames  uint64 `json:"frames"`
	Bytes   uint64 `json:"bytes"`
	Agreed  uint64 `json:"agreed"`  // frames, since both guests said them
	Covered uint64 `json:"covered"` // frames, by a checkpoint
	Alone   uint64 `json:"alone"`   // frames, by the record's authority
}

// Quantiles of a measured quantity.
type Quantiles struct {
	P50 float64 `json:"p50"`
	P99 float64 `json:"p99"`
	Max float64 `json:"max,omitempty"`
}

// VMStatus is the VM that runs here.
type VMStatus struct {
	PID  int    `json:"pid"`
	QEMU string `json:"qemu"`
	// Accel is kvm, or tcg for an emulated guest, which is slow; empty for a VM that colod did not
	// start.
	Accel  string `json:"accel,omitempty"`
	Memory uint64 `json:"memory,omitempty"` // of the guest, bytes
	SMP    int    `json:"smp,omitempty"`    // processors of the guest
	// LateTimers says that timers of the guest may be late after a takeover, see [LateTimers].
	LateTimers bool `json:"late_timers,omitempty"`
	// Confined says whether QEMU reaches only what the guest needs: yes, partly or no.
	Confined    string `json:"confined,omitempty"`
	ConfinedWhy string `json:"confined_why,omitempty"` // why not wholly
}

// LateTimers is a text for people. It says what is wrong with a VM whose operating system runs its
// timers by the processor's time stamp counter, and what to do.
const LateTimers = "after a takeover, the VM's timers may be late by as much as the hosts' clocks have drifted apart since the VM was copied: " +
	"its QEMU was not started by this release of colod. Shut the VM down and start it again; a reboot inside the VM is not enough"

// CardStatus is one of several network cards of a guest.
type CardStatus struct {
	MAC         string   `json:"mac"`
	Tap         string   `json:"tap"`
	Bridge      string   `json:"bridge"`
	Released    Released `json:"released"`
	Divergences uint64   `json:"divergences"`
	Path        PathInfo `json:"path"`
}

// PathInfo is what the data path does.
type PathInfo struct {
	Role      string  `json:"role"` // idle, muted, solo, primary, secondary
	Mode      string  `json:"mode"` // pass, steal, steal-both, mute
	Held      int     `json:"held"` // frames held now
	BudgetMS  float64 `json:"budget_ms"`
	Mirrored  uint64  `json:"mirrored"`  // input frames
	Rewritten int     `json:"rewritten"` // connections that lived through a takeover
	LinkIn    uint64  `json:"link_in"`   // bytes
	LinkOut   uint64  `json:"link_out"`
}

// Event is one change of a pair's state on this node.
type Event struct {
	ID         uint64    `json:"id"` // grows, also over restarts of colod
	Time       time.Time `json:"time"`
	Pair       string    `json:"pair"`
	From       string    `json:"from"`
	State      string    `json:"state"`
	Role       string    `json:"role"`
	Generation uint64    `json:"generation"`
	Reason     string    `json:"reason"`
	Routine    bool      `json:"routine,omitempty"` // begin or end of a checkpoint; not kept
}

// Protected reports whether a secondary can take over. It is false if the status has a Problem,
// because the state may then be outdated.
func (st *PairStatus) Protected() bool {
	return st.Problem == "" && (st.State == pair.Protected.String() || st.State == pair.Checkpointing.String())
}

// QueuePlace is where a VM stands among the copies that wait on its host.
type QueuePlace struct {
	Place int   `json:"place"`            // 1 is the next
	Left  int64 `json:"left_s,omitempty"` // seconds until all VMs of this host are protected, without disks that are not being copied yet
}
