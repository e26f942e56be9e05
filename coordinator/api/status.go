// Package api is what programs exchange with a colod: the JSON types, and a client for its socket.
//
// The types are a stable interface: operators' scripts, the lab and the demo read them. So their
// exported names keep older words than the manual's: a pair or guest is a VM, a node is a host, the
// speaker is the primary, the standby is the secondary's host, the arbiter is the witness, and
// VMStatus describes the QEMU process of one copy.
//
// The comments of the JSON types and their fields are the descriptions in
// docs/reference/openapi.yaml.
package api

import (
	"time"

	"colod/coordinator/api/verdict"
	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/internal/fallback"
	"colod/internal/vmid"
)

// NodeStatus is the status of one host and its VMs.
type NodeStatus struct {
	Node    string       `json:"node"`    // name of the host
	Version string       `json:"version"` // version of colod
	Since   time.Time    `json:"since"`   // when colod started on this host
	Pairs   []PairStatus `json:"pairs"`   // the host's VMs
	// The parts that this host's colod supervises, by name.
	Supervision []SupervisedPart `json:"supervision"`
	// Mistakes in the configuration with which colod runs, but is not safe; the command colod
	// config check refuses them.
	Warnings []config.Problem `json:"warnings,omitempty"`
	// The ways in which this host works slower or weaker than the manual says, for all its VMs.
	Fallbacks []fallback.Fallback `json:"fallbacks,omitempty"`
}

// PairStatus is the status of one VM, as one host sees it.
type PairStatus struct {
	Pair    string `json:"pair"`    // name of the VM
	Node    string `json:"node"`    // host that reports this status
	State   string `json:"state"`   // see docs/reference/verdicts.md
	Role    string `json:"role"`    // this host's role: none, speaker (the primary) or secondary
	Speaker string `json:"speaker"` // the primary's host
	Standby string `json:"standby"` // the secondary's host
	// Number in the ownership record that grows at every change of roles.
	Generation uint64 `json:"generation"`
	Mode       string `json:"mode"`
	// The host that runs the VM's other copy, or that the ownership record names; otherwise the
	// first item of peers.
	Peer  Peer   `json:"peer"`
	Peers []Peer `json:"peers"` // all other hosts that are involved with the VM
	// Distinguishes the VM from other VMs with the same name; absent until the host has reached the
	// witness once.
	Identity *vmid.VMIdentity `json:"identity,omitempty"`
	// Why and since when colod takes no automatic action for the VM; absent unless the VM is in
	// maintenance.
	Maintenance *MaintenanceInfo `json:"maintenance,omitempty"`
	// An operator has paused the VM.
	Paused bool `json:"paused,omitempty"`
	// Why the VM has stopped without a request, such as after a crash of its operating system, or
	// on a full disk.
	Halted string `json:"halted,omitempty"`
	// How long the VM may take to shut itself down.
	GraceMS int64 `json:"grace_ms,omitempty"`
	// Why colod had to kill the VM instead of shutting it down; present while the VM is stopped,
	// and in the answer to a restart.
	Killed string `json:"killed,omitempty"`
	// The VM's crashes of which this host keeps the last moment, the newest first.
	Crashes []Crash `json:"crashes,omitempty"`
	// What would be lost if the VM were started from this host's disks; absent while the VM runs,
	// or may run, on some host.
	Loses string `json:"loses,omitempty"`
	// Why clients cannot reach the VM on this host, such as a bridge without a carrier; absent if
	// no such problem is known.
	Unreachable string `json:"unreachable,omitempty"`
	// The VM runs on this host and no other host has a copy, so a reboot of this host shuts the VM
	// down.
	EndsWithHost bool `json:"ends_with_host,omitempty"`

	Checkpoints Checkpoints `json:"checkpoints"`
	Divergences Divergences `json:"divergences"`
	Released    Released    `json:"released"`
	// Time from the kernel's receipt of a frame of the VM's output until its release, in
	// microseconds.
	HoldUS Quantiles `json:"hold_us"`

	// Settings that wait for the VM's next start, each as KEY=VALUE.
	Pending []string `json:"pending,omitempty"`
	// Which settings were reverted because the VM did not start with them, and why.
	Undone string `json:"undone,omitempty"`

	// The ways in which this VM runs or is protected slower or weaker than the manual says, on this
	// host or on its other host.
	Fallbacks []fallback.Fallback `json:"fallbacks,omitempty"`

	// The VM has a screen.
	Screen bool `json:"screen,omitempty"`

	// The VM's clock, on the primary's host; absent if colod knows of no guest agent in the VM.
	Clock *GuestClock `json:"clock,omitempty"`
	// The least time that the VM's clock has lost in pauses; reported by the primary's host while
	// colod cannot set the clock.
	TimeLostMS int64 `json:"time_lost_ms,omitempty"`

	VM *VMStatus `json:"vm,omitempty"` // the VM's QEMU process on this host
	// Present if the VM's memory or processors differ from this host's configuration.
	Size *GuestSize `json:"size,omitempty"`
	// Present while the copy of this VM waits for the copies of other VMs.
	Queue *QueuePlace `json:"queue,omitempty"`
	// Present if this host has copied the VM's memory, or is copying it.
	Memory *MemoryStatus `json:"memory,omitempty"`
	// Present while the VM's disks are replicated to another host, or if there is something else to
	// report about them, such as an error or a kept image.
	Disks *DiskStatus `json:"disks,omitempty"`
	// Backup of the VM's disks that is under way on this host.
	Backup *BackupStatus `json:"backup,omitempty"`
	Path   PathInfo      `json:"path"`
	// The last regular backup that has failed on this host, or has succeeded on any host.
	LastBackup *BackupOutcome `json:"last_backup,omitempty"`
	// The newest backup that has succeeded on any host, whoever made it.
	NewestBackup *BackupOutcome `json:"newest_backup,omitempty"`
	// A text that is present if two nightly backups are missing, on the host that is to make them.
	BackupOverdue string `json:"backup_overdue,omitempty"`
	// Host that ran the VM last, if the VM is shut down and neither deleted nor released.
	StoppedOn string `json:"stopped_on,omitempty"`
	// Why a VM that is off is to run again, such as "a reboot"; colod starts the VM as soon as it
	// can.
	StartsAfter string `json:"starts_after,omitempty"`
	// The VM's network cards, if it has several; path and released then cover all cards together.
	Cards  []CardStatus `json:"cards,omitempty"`
	Reason string       `json:"reason"` // why the VM is in this state
	// The kind of reason, for programs: drained, must-keep-image, start-failed, unusable-image or
	// other. Later releases may add values.
	Cause string `json:"cause,omitempty"`
	// When this state began; a checkpoint does not count as a change of state.
	Since time.Time `json:"since"`
	// Which of the parts that run the VM does not answer; the other values are then the last known
	// values.
	Problem string `json:"problem,omitempty"`
	// Why no host is to run the VM: stopped, deleted or released.
	Ended string `json:"ended,omitempty"`
	// The VM's overall condition, which is the same on every host. What other hosts contribute may
	// be a second old. It is absent in the answer to an operation.
	Verdict *verdict.Verdict `json:"verdict,omitempty"`
}

// GuestClock is the VM's clock compared with its host's.
type GuestClock struct {
	// How far the VM's clock is behind; negative if it is ahead, and absent if that is not known.
	LagMS   *float64 `json:"lag_ms,omitempty"`
	Set     uint64   `json:"set"`               // how often colod has set the clock forward
	Problem string   `json:"problem,omitempty"` // why the clock cannot be read or set
	// When the guest agent last reported the time.
	Answered time.Time `json:"answered,omitzero"`
}

// MaintenanceInfo says why and since when a VM is in maintenance.
type MaintenanceInfo struct {
	Why   string    `json:"why"`
	Since time.Time `json:"since"`
}

// PeerPath is one network path to another host, as the heartbeats measure it.
type PeerPath struct {
	Path     int     `json:"path"`  // number of the path; 0 is the path to the host's own address
	Local    string  `json:"local"` // this host's address on the path
	Addr     string  `json:"addr"`  // the other host's address on the path
	Up       bool    `json:"up"`
	RTTP50US float64 `json:"rtt_p50_us"` // median of the last 512 round-trip times, in microseconds
	RTTP99US float64 `json:"rtt_p99_us"` // 99th percentile of these round-trip times
	Sent     uint64  `json:"sent"`       // heartbeats sent
	Lost     uint64  `json:"lost"`       // heartbeats lost
	// Milliseconds since the last heartbeat arrived; negative if none has ever arrived.
	HeardMS float64 `json:"heard_ms"`
	Trouble string  `json:"trouble,omitempty"` // full or lossy, judged by the last 512 round trips
	Error   string  `json:"error,omitempty"`
}

// Peer is another host, as this host sees it.
type Peer struct {
	Node    string  `json:"node"` // name of the host
	Up      bool    `json:"up"`
	RTTUS   float64 `json:"rtt_us"` // round-trip time of heartbeats, in microseconds
	Version string  `json:"version,omitempty"`
	// Why there is no connection, such as a certificate that does not fit.
	Error string `json:"error,omitempty"`

	// The VM's state on that host, as the host last reported it.
	State string     `json:"state,omitempty"`
	Ready bool       `json:"ready,omitempty"` // that host is ready to run the VM's secondary
	Paths []PeerPath `json:"paths,omitempty"`
}

// Checkpoints counts the checkpoints that this host has taken as the primary, since colod started.
type Checkpoints struct {
	Count uint64 `json:"count"`
	// Number of checkpoints by reason; a checkpoint may have several reasons.
	Reasons map[string]uint64 `json:"reasons"`
	// The pause as clients notice it, from the request of a checkpoint to the release of output,
	// over the last 4096 checkpoints.
	PauseMS Quantiles `json:"pause_ms"`
	// Moving average of the time from the request of a checkpoint to the release of output.
	CostMS float64 `json:"cost_ms"`
	Bytes  uint64  `json:"bytes"` // bytes of the VM's state that were sent, without the first copy
	// How long checkpoints paused the VM itself, since colod started.
	StopMS *Quantiles `json:"stop_ms,omitempty"`
	// Durations of the consecutive phases buffer, request, transfer, load and release, and of their
	// sum, delay; since colod started.
	PhasesMS map[string]Quantiles `json:"phases_ms,omitempty"`
	Last     *CheckpointRecord    `json:"last,omitempty"`
	// The value of checkpoint.max_pause.
	MaxPauseMS float64 `json:"max_pause_ms,omitempty"`
	// Share of the time that checkpoints take at present, if the VM changes its memory so fast that
	// checkpoint.max_pause decides their interval.
	SlowedPercent int `json:"slowed_percent,omitempty"`
	// Number of checkpoints in the last minute, counting at least the newest checkpoint and at most
	// 1024; absent unless the VM is protected.
	Recent int `json:"recent,omitempty"`
	// How many of the recent checkpoints took longer than checkpoint.max_pause, from the request
	// until output flowed again.
	Missed int `json:"missed,omitempty"`
	// The longest pause of the checkpoints that missed counts.
	MissedLongestMS float64 `json:"missed_longest_ms,omitempty"`
	// The cause of that longest pause, and what would help, as a text for people.
	MissedAdvice string `json:"missed_advice,omitempty"`
}

// Divergences counts the differences between the output of the primary and that of the secondary.
type Divergences struct {
	Count    uint64            `json:"count"`
	ByReason map[string]uint64 `json:"by_reason"`
	Last     *DivergenceInfo   `json:"last,omitempty"`
}

// DivergenceInfo is one divergence: the first difference between the output of a VM's two copies.
type DivergenceInfo struct {
	Reason string `json:"reason"`
	Flow   string `json:"flow"`
	Epoch  uint32 `json:"epoch"`
	Exact  bool   `json:"exact"` // position and frame_offset are valid
	// Position of the first difference in the stream; for a datagram, its offset within the
	// compared bytes.
	Position uint64 `json:"position"`
	// Offset of the first differing byte in the primary's Ethernet frame.
	FrameOffset int `json:"frame_offset"`
	// The primary's bytes from position on, in hexadecimal.
	Primary string `json:"primary,omitempty"`
	// The secondary's bytes from position on, in hexadecimal.
	Secondary string `json:"secondary,omitempty"`
	Detail    string `json:"detail,omitempty"`
}

// Released counts the VM's output that was sent to the network, since colod started.
type Released struct {
	Frames  uint64 `json:"frames"`
	Bytes   uint64 `json:"bytes"`
	Agreed  uint64 `json:"agreed"`  // frames released because both copies sent them
	Covered uint64 `json:"covered"` // frames released by a checkpoint
	// Frames released while the VM was unprotected, as the ownership record allowed.
	Alone uint64 `json:"alone"`
}

// Quantiles of a measured quantity.
type Quantiles struct {
	P50 float64 `json:"p50"`
	P99 float64 `json:"p99"`
	Max float64 `json:"max,omitempty"`
}

// VMStatus describes the QEMU process that runs the VM's copy on this host.
type VMStatus struct {
	PID  int    `json:"pid"`
	QEMU string `json:"qemu"` // version of QEMU
	// kvm, or tcg for an emulated VM, which is slow; absent for a QEMU that colod did not start.
	Accel  string `json:"accel,omitempty"`
	Memory uint64 `json:"memory,omitempty"` // the VM's memory, in bytes
	SMP    int    `json:"smp,omitempty"`    // number of the VM's processors
	// The VM's timers may be late after a takeover, because its QEMU was started without colod's
	// processor settings. To fix that, shut the VM down and start it again.
	LateTimers bool `json:"late_timers,omitempty"`
	// Whether QEMU can access only what the VM needs: yes, partly or no.
	Confined    string `json:"confined,omitempty"`
	ConfinedWhy string `json:"confined_why,omitempty"` // why QEMU is not fully confined
}

// LateTimers is a text for people. It says what is wrong with a VM whose operating system runs its
// timers by the processor's time stamp counter, and what to do.
const LateTimers = "after a takeover, the VM's timers may be late by as much as the hosts' clocks have drifted apart since the VM was copied: " +
	"its QEMU was started without colod's processor settings. Shut the VM down and start it again; a reboot inside the VM is not enough"

// CardStatus is one of several network cards of a VM.
type CardStatus struct {
	MAC         string   `json:"mac"`
	Tap         string   `json:"tap"`
	Bridge      string   `json:"bridge"`
	Released    Released `json:"released"`
	Divergences uint64   `json:"divergences"`
	Path        PathInfo `json:"path"`
}

// PathInfo describes the data path, which carries the VM's network frames on this host.
type PathInfo struct {
	// idle, muted (output is blocked), solo (unprotected), primary or secondary.
	Role      string  `json:"role"`
	Mode      string  `json:"mode"`      // pass, steal, steal-both, mute
	Held      int     `json:"held"`      // frames held now
	BudgetMS  float64 `json:"budget_ms"` // the present comparison timeout
	Mirrored  uint64  `json:"mirrored"`  // input frames passed to or received from the other host
	Rewritten int     `json:"rewritten"` // connections that have survived a takeover
	LinkIn    uint64  `json:"link_in"`   // bytes received from the other host
	LinkOut   uint64  `json:"link_out"`  // bytes sent to the other host
}

// Event is one change of a VM's state on this host.
type Event struct {
	ID         uint64    `json:"id"` // grows with each event, even across restarts of colod
	Time       time.Time `json:"time"`
	Pair       string    `json:"pair"`  // name of the VM
	From       string    `json:"from"`  // the VM's former state
	State      string    `json:"state"` // the VM's new state
	Role       string    `json:"role"`
	Generation uint64    `json:"generation"`
	Reason     string    `json:"reason"`
	// The event is the begin or end of a checkpoint; such events are not stored.
	Routine bool `json:"routine,omitempty"`
}

// Protected reports whether a secondary can take over. It is false if the status has a Problem,
// because the state may then be outdated.
func (st *PairStatus) Protected() bool {
	return st.Problem == "" && (st.State == pair.Protected.String() || st.State == pair.Checkpointing.String())
}

// QueuePlace is a VM's place among the VMs that wait on their host to be copied.
type QueuePlace struct {
	Place int `json:"place"` // 1 is the next
	// Seconds until all VMs of this host are protected, not counting disks whose copy has not
	// begun.
	Left int64 `json:"left_s,omitempty"`
}
