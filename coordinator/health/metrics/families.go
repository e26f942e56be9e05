package metrics

import (
	"colod/coordinator/api"
	"colod/coordinator/health/tally"
)

// This file is the table of all metrics. Each row ends with a function that reads the values from a
// Snapshot of the host, and writes them to a sink (collector.go). The helpers vms, peers, paths,
// cards and tolerances call such a function once for each of those things.

// Type of a metric, in Prometheus' words.
type Type string

// Types used here.
const (
	Counter   Type = "counter"
	Gauge     Type = "gauge"
	Histogram Type = "histogram"
)

// Family is one documented metric.
type Family struct {
	Name   string
	Type   Type
	Unit   string // "" for a plain number
	Labels []string
	Help   string

	tell func(sink, *Snapshot) // writes the metrics of this family
}

// Families are all of colod's own metrics, in the order of the documentation.
// They are a stable interface: alert rules and dashboards name them.
func Families() []Family { return append([]Family(nil), families...) }

var families = []Family{
	{"colod_build_info", Gauge, "", []string{"node", "version"}, "Always 1; the labels name the host and the version.", func(s sink, n *Snapshot) { s.gauge(1, n.Host, n.Version) }},
	{"colod_start_time_seconds", Gauge, "seconds", nil, "When this colod started, in Unix time.", func(s sink, n *Snapshot) { s.at(n.Since) }},
	{"colod_certificate_expiry_time_seconds", Gauge, "seconds", nil, "When the host's certificate expires, in Unix time.", func(s sink, n *Snapshot) { s.at(n.CertExpires) }},
	{"colod_etcd_certificate_expiry_time_seconds", Gauge, "seconds", []string{"member"}, "When the certificate of a member of etcd expires, in Unix time. The label is the member's address.", func(s sink, n *Snapshot) {
		for member, end := range n.EtcdExpires {
			s.at(end, member)
		}
	}},
	{"colod_token_expiry_time_seconds", Gauge, "seconds", []string{"token"}, "When a token of the API expires, in Unix time. The label is the token's name.", func(s sink, n *Snapshot) {
		for name, end := range n.TokenExpires {
			s.at(end, name)
		}
	}},
	{"colod_events_lost_total", Counter, "", nil, "Events that could not be kept on disk.", func(s sink, n *Snapshot) { s.count(n.EventsLost) }},

	{"colod_supervised_parts", Gauge, "", []string{"state"}, "Supervised parts of the host by their state: new, ok, suspect, failed.", func(s sink, n *Snapshot) {
		for state, parts := range n.Supervision.Parts {
			s.gauge(float64(parts), state)
		}
	}},
	{"colod_supervision_failures_total", Counter, "", []string{"part"}, "How often a supervised part failed, by its kind: api (over TLS), arbiter, arbiter-part (a member of etcd, or this host's certificate for it), certificate (of this host), guest, heartbeats, listen (the address of this host), loop, network (devices and firewall of the host between VM and clients), node, notify (messages to people), output, pace (a part of either host holds a VM back), path, proxy, run_dir, setup (colod cannot set a VM up on this host), state_dir (where colod saves what outlives it), storage (free space for the images), or vm, which is a hung virtual machine.", func(s sink, n *Snapshot) { s.reasons(n.Supervision.Failures) }},
	{"colod_supervision_actions_total", Counter, "", []string{"part"}, "Actions of the supervision, by the kind of the part for which they were taken.", func(s sink, n *Snapshot) { s.reasons(n.Supervision.Actions) }},
	{"colod_supervision_actions_held_total", Counter, "", nil, "Always 0: no action is held back. The metric is there for dashboards that name it.", func(s sink, n *Snapshot) { s.count(0) }},
	{"colod_heartbeat_restarts_total", Counter, "", nil, "How often the heartbeat process ended and was restarted.", func(s sink, n *Snapshot) { s.count(n.Supervision.HeartbeatRestarts) }},
	{"colod_arbiter_ready", Gauge, "", []string{"problem"}, "1 while the witness would accept a takeover. While it is 0, the label has the cause and what to do.", func(s sink, n *Snapshot) {
		if a := n.Supervision.Witness; a != nil {
			s.flag(a.Ready, a.Problem)
		}
	}},
	{"colod_storage_low", Gauge, "", nil, "1 while a file system of the images or of state_dir is more than 90% full, and has less free than its images can grow plus 1 GiB.", func(s sink, n *Snapshot) { s.flag(n.Supervision.StorageLow) }},

	{"colod_peer_up", Gauge, "", []string{"peer"}, "1 while the other host answers.", peers(func(s sink, p *api.Peer) { s.flag(p.Up) })},
	{"colod_peer_rtt_seconds", Gauge, "seconds", []string{"peer"}, "Round trip of heartbeats to the other host.", peers(func(s sink, p *api.Peer) { s.micros(p.RTTUS) })},
	{"colod_path_up", Gauge, "", []string{"peer", "path"}, "1 while heartbeats arrive over the path. Path 0 is that of the hosts' addresses.", paths(func(s sink, p *api.PeerPath) { s.flag(p.Up) })},
	{"colod_path_rtt_seconds", Gauge, "seconds", []string{"peer", "path"}, "Median round trip of the last heartbeats over the path.", paths(func(s sink, p *api.PeerPath) { s.micros(p.RTTP50US) })},
	{"colod_path_heartbeats_lost_total", Counter, "", []string{"peer", "path"}, "Heartbeats over the path that were not answered.", paths(func(s sink, p *api.PeerPath) { s.count(p.Lost) })},

	{"colod_pair_state", Gauge, "", []string{"pair", "state"}, "1 for the state in which the VM is on this host, 0 for all others.", vms(func(s sink, p *VM) {
		for _, st := range s.c.states {
			s.flag(st == p.Status.State, st)
		}
	})},
	{"colod_pair_verdict", Gauge, "", []string{"pair", "code", "level"}, "Always 1. The labels say how the VM is as a whole, as colod status shows it, and are the same on every host.", vms(func(s sink, p *VM) {
		if v := p.Status.Verdict; v != nil {
			s.gauge(1, v.Code, string(v.Level))
		}
	})},
	{"colod_pair_state_since_time_seconds", Gauge, "seconds", []string{"pair"}, "When the VM's state began, in Unix time.", vms(func(s sink, p *VM) { s.at(p.Status.Since) })},
	{"colod_pair_speaker", Gauge, "", []string{"pair"}, "1 if this host is the primary: its copy's output reaches clients.", vms(func(s sink, p *VM) { s.flag(p.Status.Role == "speaker") })},
	{"colod_pair_protected", Gauge, "", []string{"pair"}, "1 while either side may be lost without loss of service.", vms(func(s sink, p *VM) { s.flag(p.Status.Protected()) })},
	{"colod_pair_paused", Gauge, "", []string{"pair"}, "1 while an operator has paused the VM.", vms(func(s sink, p *VM) { s.flag(p.Status.Paused && p.Status.Halted == "") })},
	{"colod_pair_halted", Gauge, "", []string{"pair"}, "1 while the VM does not run, although no operator paused it. Its system crashed, hangs or suspended itself, KVM cannot run it, or a disk is full or fails.", vms(func(s sink, p *VM) { s.flag(p.Status.Halted != "") })},
	{"colod_guest_crashes_total", Counter, "", []string{"pair", "kind"}, "Crashes of the VM's copy on this host, by kind: panic, dump (a panic with a dump of the VM's memory), or hang. Only for VMs with `vm.on_crash: reboot`.", vms(func(s sink, p *VM) { s.reasons(p.Crashes) })},
	{"colod_pair_faults_total", Counter, "", []string{"pair"}, "Faults that this host has told in `colod events`, such as a takeover, a lost secondary or a failed start. Requested moves and restarts do not count.", vms(func(s sink, p *VM) { s.count(p.Faults) })},
	{"colod_pair_unreachable", Gauge, "", []string{"pair"}, "1 while clients cannot reach the VM on this host: its bridge does not exist or has no carrier. colod status shows which.", vms(func(s sink, p *VM) { s.flag(p.Status.Unreachable != "") })},
	{"colod_backup_failed", Gauge, "", []string{"pair"}, "1 if the last regular backup (`colod backup --keep`) on this host has failed.", vms(func(s sink, p *VM) {
		if b := p.Status.LastBackup; b != nil {
			s.flag(b.Error != "")
		}
	})},
	{"colod_backup_overdue", Gauge, "", []string{"pair"}, "1 if this host is to make the VM's nightly backups, and the last two are missing.", vms(func(s sink, p *VM) { s.flag(p.Status.BackupOverdue != "") })},
	{"colod_backup_last_time_seconds", Gauge, "seconds", []string{"pair"}, "When the last regular backup failed on this host or succeeded on any, in Unix time.", vms(func(s sink, p *VM) {
		if b := p.Status.LastBackup; b != nil {
			s.at(b.Time)
		}
	})},
	{"colod_pair_awaits_start", Gauge, "", []string{"pair"}, "1 while the VM is off in a reboot, a restart or a rollback, and is to run again.", vms(func(s sink, p *VM) { s.flag(p.Status.StartsAfter != "") })},
	{"colod_pair_disks_parted", Gauge, "", []string{"pair"}, "1 while the disks of two hosts have parted, and a person has to choose between them.", vms(func(s sink, p *VM) { s.flag(p.Status.Disks != nil && p.Status.Disks.Parted != "") })},
	{"colod_pair_disks_damaged", Gauge, "", []string{"pair"}, "1 while the disks of one host are known to differ from those of the other one. colod status shows which.", vms(func(s sink, p *VM) { s.flag(p.Status.Disks != nil && p.Status.Disks.Damaged != "") })},
	{"colod_pair_disks_verified_time_seconds", Gauge, "seconds", []string{"pair"}, "When the disks of both hosts were last compared from this host while the VM was protected, in Unix time.", vms(func(s sink, p *VM) {
		if d := p.Status.Disks; d != nil && d.Verified != nil {
			s.at(d.Verified.Time)
		}
	})},
	{"colod_pair_maintenance", Gauge, "", []string{"pair"}, "1 while maintenance holds automatic actions.", vms(func(s sink, p *VM) { s.flag(p.Status.Maintenance != nil) })},
	{"colod_pair_vm_runs", Gauge, "", []string{"pair"}, "1 while a QEMU of the VM runs on this host.", vms(func(s sink, p *VM) { s.flag(p.Status.VM != nil) })},
	{"colod_pair_generation", Gauge, "", []string{"pair"}, "Generation of the ownership record. It grows at every change of roles.", vms(func(s sink, p *VM) { s.gauge(float64(p.Status.Generation)) })},

	{"colod_guest_clock_lag_seconds", Gauge, "seconds", []string{"pair"}, "How far the VM's clock is behind its host's, below 0 if it is ahead. Only on the primary's host, for VMs whose guest agent answers.", vms(func(s sink, p *VM) {
		if g := p.Status.Clock; g != nil && g.LagMS != nil {
			s.gauge(*g.LagMS / 1000)
		}
	})},
	{"colod_guest_time_lost_seconds", Gauge, "seconds", []string{"pair"}, "How long pauses have stopped the VM's clock since it booted, or since its guest agent last answered. Only on the primary's host, while colod cannot set the clock.", vms(func(s sink, p *VM) {
		if ms := p.Status.TimeLostMS; ms > 0 {
			s.gauge(float64(ms) / 1000)
		}
	})},

	{"colod_released_frames_total", Counter, "", []string{"pair", "why"}, "Released frames of the VM: agreed (both copies sent them), covered (by a checkpoint), or alone (the VM was unprotected). It leaves out acknowledgements that colod has made or lowered, and datagrams that are not compared.", vms(func(s sink, p *VM) {
		s.count(p.Traffic.Agreed, "agreed")
		s.count(p.Traffic.Covered, "covered")
		s.count(p.Traffic.Alone, "alone")
	})},
	{"colod_released_bytes_total", Counter, "bytes", []string{"pair"}, "Released bytes of the VM. They include colod's acknowledgements, and datagrams that are not compared.", vms(func(s sink, p *VM) { s.count(p.Traffic.ReleasedBytes) })},
	{"colod_hold_seconds", Histogram, "seconds", []string{"pair"}, "How long frames waited until the other copy had sent the same.", vms(func(s sink, p *VM) { s.hist(p.Traffic.Hold) })},
	{"colod_release_delay_seconds", Histogram, "seconds", []string{"pair"}, "How long released frames waited for any reason: the delay that clients see.", vms(func(s sink, p *VM) { s.hist(p.Traffic.Delay) })},
	{"colod_hold_budget_seconds", Gauge, "seconds", []string{"pair"}, "Present comparison timeout: how long a frame may wait for the other copy before a checkpoint is taken. It is 0 on the secondary's host.", vms(func(s sink, p *VM) { s.gauge(p.Traffic.Budget.Seconds()) })},
	{"colod_held_frames", Gauge, "", []string{"pair"}, "Frames that are waiting now.", vms(func(s sink, p *VM) { s.gauge(float64(p.Traffic.Held)) })},
	{"colod_mirrored_frames_total", Counter, "", []string{"pair"}, "Input frames passed on to, or received from, the other side.", vms(func(s sink, p *VM) { s.count(p.Traffic.Mirrored) })},
	{"colod_lost_frames_total", Counter, "", []string{"pair", "direction"}, "Frames of the VM (out) and of clients (in) that were lost before comparison. A checkpoint repairs the loss, and one checkpoint can repair many.", vms(func(s sink, p *VM) {
		s.count(p.Traffic.OutputLost, "out")
		s.count(p.Traffic.InputLost, "in")
	})},
	{"colod_refused_frames_total", Counter, "", []string{"pair"}, "Frames that the kernel discarded instead of sending them: longer than the device's MTU, impossible to segment, or dropped by the device's queue.", vms(func(s sink, p *VM) { s.count(p.Traffic.Refused) })},
	{"colod_rewritten_connections", Gauge, "", []string{"pair"}, "Open connections that survived a takeover.", vms(func(s sink, p *VM) { s.gauge(float64(p.Traffic.Rewritten)) })},
	{"colod_link_bytes_total", Counter, "bytes", []string{"pair", "direction"}, "Bytes over the net link between the hosts, before encryption.", vms(func(s sink, p *VM) {
		s.count(p.Traffic.LinkIn, "in")
		s.count(p.Traffic.LinkOut, "out")
	})},

	{"colod_card_released_frames_total", Counter, "", []string{"pair", "mac"}, "Released frames of one network card, for a VM with several. Unlike colod_released_frames_total, it includes colod's acknowledgements, and datagrams that are not compared.", cards(func(c *Card) uint64 { return c.ReleasedFrames })},
	{"colod_card_released_bytes_total", Counter, "bytes", []string{"pair", "mac"}, "Released bytes of one network card, for a VM with several.", cards(func(c *Card) uint64 { return c.ReleasedBytes })},
	{"colod_card_mirrored_frames_total", Counter, "", []string{"pair", "mac"}, "Input frames of one network card that were passed on to, or received from, the other side, for a VM with several.", cards(func(c *Card) uint64 { return c.Mirrored })},
	{"colod_card_divergences_total", Counter, "", []string{"pair", "mac"}, "Differences between the output of the two copies on one network card, for a VM with several.", cards(func(c *Card) uint64 { return c.Divergences })},

	{"colod_checkpoints_total", Counter, "", []string{"pair"}, "Checkpoints taken while this host was the primary.", vms(func(s sink, p *VM) { s.count(p.Status.Checkpoints.Count) })},
	{"colod_checkpoint_reasons_total", Counter, "", []string{"pair", "reason"}, "Reasons of checkpoints; one may have several.", vms(func(s sink, p *VM) { s.reasons(p.Status.Checkpoints.Reasons) })},
	{"colod_checkpoint_state_bytes_total", Counter, "bytes", []string{"pair"}, "State sent by checkpoints, without the first copy.", vms(func(s sink, p *VM) { s.count(p.Status.Checkpoints.Bytes) })},
	{"colod_checkpoint_stop_seconds", Histogram, "seconds", []string{"pair"}, "How long a checkpoint paused the VM.", vms(func(s sink, p *VM) { s.hist(&p.Took.Stop) })},
	{"colod_checkpoint_transfer_seconds", Histogram, "seconds", []string{"pair"}, "How long it took to send the state of a checkpoint.", vms(func(s sink, p *VM) { s.hist(&p.Took.Transfer) })},
	{"colod_checkpoint_phase_seconds", Histogram, "seconds", []string{"pair", "phase"}, "Duration of each phase of a checkpoint: buffer (output waited before the request), request (until the VM was paused), transfer (until the other side had the whole state), load (until the VM ran again, if it had not yet), release (until the output was sent).", vms(func(s sink, p *VM) {
		for i := range p.Took.Phases {
			s.hist(&p.Took.Phases[i], tally.PhaseNames[i])
		}
	})},
	{"colod_checkpoint_delay_seconds", Histogram, "seconds", []string{"pair"}, "The sum of a checkpoint's phases: how long the oldest output that it released had waited.", vms(func(s sink, p *VM) { s.hist(&p.Took.Delay) })},
	{"colod_divergences_total", Counter, "", []string{"pair", "reason"}, "Differences between the output of the two copies.", vms(func(s sink, p *VM) { s.reasons(p.Status.Divergences.ByReason) })},
	{"colod_divergence_reports_total", Counter, "", []string{"pair", "cause"}, "Divergences with a report, by cause.", vms(func(s sink, p *VM) { s.reasons(p.Reports.Reports.ByCause) })},
	{"colod_tolerance_uses_total", Counter, "", []string{"pair", "rule"}, "Differences that a tolerance hid.", tolerances(func(t *api.ToleranceUses) uint64 { return t.Uses })},
	{"colod_tolerance_bytes_total", Counter, "bytes", []string{"pair", "rule"}, "Differing bytes that a tolerance hid. For datagrams that are not compared, all bytes.", tolerances(func(t *api.ToleranceUses) uint64 { return t.Bytes })},
	{"colod_tolerance_divergences_total", Counter, "", []string{"pair", "rule"}, "Divergences that can be a consequence of what a tolerance has hidden in the same connection: it may hide too much.", tolerances(func(t *api.ToleranceUses) uint64 { return t.Followed })},
	{"colod_divergence_reports_left_out_total", Counter, "", []string{"pair", "why"}, "Divergences without a report: too many at once (rate, queue), or no space (disk).", vms(func(s sink, p *VM) { s.reasons(p.Reports.Reports.LeftOut) })},
}
