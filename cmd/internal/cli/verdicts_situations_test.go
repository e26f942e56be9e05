package cli

import (
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/health/metrics"
	"colod/internal/fallback"
	"colod/internal/util/loghist"
)

// situationStart is fixed, so that the page's fixture does not change from run to run.
var situationStart = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// simHost is what one host knows of itself and of the VM web1.
type simHost struct {
	*api.PairStatus
	sample    metrics.Snapshot
	status    api.NodeStatus // without the VMs and parts, which are in the sample
	isOff     bool
	isDrained bool
}

// newSimHost returns a host of a healthy site, in which a is the primary and b the secondary.
func newSimHost(name, other, role string) *simHost {
	peer := api.Peer{Node: other, Up: true, State: "protected", Paths: []api.PeerPath{{Up: true}, {Path: 1, Up: true}}}
	h := &simHost{status: api.NodeStatus{Node: name, Version: "1.0", Since: situationStart}, PairStatus: &api.PairStatus{
		Pair: "web1", Node: name, State: "protected", Role: role, Speaker: "a", Standby: "b", Generation: 4, Mode: "lockstep",
		Peers: []api.Peer{peer}, Reason: "protected by host b", Since: situationStart,
	}}
	year := situationStart.AddDate(1, 0, 0)
	h.sample = metrics.Snapshot{
		Host: name, CertExpires: year, EtcdExpires: map[string]time.Time{"w:2379": year}, Peers: h.Peers,
		Parts: []api.SupervisedPart{{Part: "arbiter", State: "ok"}}, VMs: []metrics.VM{{Status: h.PairStatus}},
	}
	h.sample.VMs[0].Traffic.Delay = new(loghist.Hist)
	h.sample.VMs[0].Reports.Tolerances = []api.ToleranceUses{{Name: "date"}}
	return h
}

func (h *simHost) fail(part, reason string) {
	h.sample.Parts = []api.SupervisedPart{{Part: part, State: "failed", Reason: reason, Expiring: true}}
	if part != "arbiter" {
		h.sample.Parts = append(h.sample.Parts, api.SupervisedPart{Part: "arbiter", State: "ok"})
	}
}

func (h *simHost) become(state, role, reason string) { h.State, h.Role, h.Reason = state, role, reason }

// lose switches the other host off. The witness keeps that host's last view.
func (h *simHost) lose(other *simHost) { other.isOff, h.Peers[0].Up = true, false }

// setRecord gives hosts a newer ownership record without a secondary.
func setRecord(primary string, hosts ...*simHost) {
	for _, h := range hosts {
		h.Speaker, h.Standby, h.Generation = primary, "", 5
	}
}

func unprotect(a, b *simHost) {
	setRecord("a", a, b)
	a.become("solo", "speaker", "not protected: host b has too little free memory")
	b.become("standby", "none", "the VM runs on host a")
}

func end(how string) func(a, b *simHost) {
	return func(a, b *simHost) {
		setRecord("", a, b)
		for _, h := range []*simHost{a, b} {
			h.become("stopped", "none", "ended by an operator")
			h.Ended = how
		}
	}
}

// situations change a healthy site. Each is applied every 10 seconds, so that counters can grow.
var situations = []struct {
	name, alert string
	apply       func(a, b *simHost)
}{
	{"all is well", "", func(_, _ *simHost) {}},
	{"a checkpoint is being taken", "", func(a, _ *simHost) { a.State = "checkpointing" }},
	{"b has no memory for the secondary", "ColodUnprotected", unprotect},
	{"the VM is being copied to host b", "ColodUnprotected", func(a, b *simHost) {
		unprotect(a, b)
		a.State, b.State, b.Role = "syncing", "syncing", "secondary"
	}},
	{"host b is drained", "ColodUnprotected", func(a, b *simHost) { unprotect(a, b); a.Reason, b.isDrained = "not protected: host b is drained", true }},
	{"b is off", "ColodUnprotected", func(a, b *simHost) { setRecord("a", a); a.State = "solo"; a.lose(b) }},
	{"a is off, and b has taken over", "", func(a, b *simHost) { setRecord("b", b); b.become("solo", "speaker", "host a is lost"); b.lose(a) }},
	{"a is off, and b is taking over", "", func(a, b *simHost) { b.become("claiming", "secondary", "host a is lost"); b.lose(a) }},
	{"a and the witness are off", "ColodNobodySpeaks", func(a, b *simHost) {
		b.become("claiming", "secondary", "host a is lost")
		b.fail("arbiter", "it does not answer")
		b.lose(a)
	}},
	{"a is off, and had the only copy", "ColodNobodySpeaks", func(a, b *simHost) { unprotect(a, b); b.lose(a) }},
	{"a is off during maintenance", "", func(a, b *simHost) { b.Maintenance = &api.MaintenanceInfo{}; b.lose(a) }},
	{"a switchover has begun", "", func(a, _ *simHost) { a.become("switching", "speaker", "an operator asked for it") }},
	{"a switchover is ending", "", func(a, b *simHost) {
		setRecord("b", a, b)
		a.become("fenced", "none", "b has taken over")
		b.become("promoting", "speaker", "a hands over")
	}},
	{"a cannot start the VM", "ColodNobodySpeaks", func(a, b *simHost) { unprotect(a, b); a.become("idle", "none", "br0 is not a bridge of this host") }},
	{"QEMU dies again and again", "", func(a, b *simHost) { unprotect(a, b); a.become("stopped", "none", "the VM died again and again") }},
	{"colod on a hangs", "ColodPartFailed", func(a, _ *simHost) { a.Problem = "its loop does not answer"; a.fail("pair/web1/loop", a.Problem) }},
	{"the VM is paused", "", func(a, _ *simHost) { a.Paused = true }},
	{"the VM is paused and unprotected", "ColodUnprotected", func(a, b *simHost) { unprotect(a, b); a.Paused = true }},
	{"a full disk has stopped the VM", "ColodGuestHalted", func(a, _ *simHost) { a.Halted = "disk 0 is full" }},
	{"the only QEMU hangs", "ColodPartFailed", func(a, b *simHost) { unprotect(a, b); a.fail("pair/web1/vm", "its monitor does not answer") }},
	{"the VM crashed and was rebooted", "ColodGuestCrashed", func(a, _ *simHost) { a.Crashes = []api.Crash{{Time: situationStart, What: "its kernel panicked"}} }},
	{"a has no network to the clients", "ColodGuestUnreachable", func(a, _ *simHost) { a.Unreachable = "br0 has no carrier" }},
	{"b has no network to the clients", "ColodClientsNetworkLost", func(_, b *simHost) { b.Unreachable = "br0 has no carrier" }},
	{"both hosts are the primary", "ColodTwoSpeakers", func(a, b *simHost) { unprotect(a, b); b.become("solo", "speaker", "forced") }},
	{"damaged disks", "ColodDisksDamaged", func(a, _ *simHost) { a.Disks = &api.DiskStatus{Damaged: "the disks of host b differ"} }},
	{"parted disks", "ColodDisksParted", func(a, b *simHost) { unprotect(a, b); a.Disks = &api.DiskStatus{Parted: "both have newer writes"} }},
	{"maintenance", "", func(a, b *simHost) {
		a.Maintenance = &api.MaintenanceInfo{Why: "new cables"}
		b.Maintenance = a.Maintenance
	}},
	{"maintenance on b only", "", func(_, b *simHost) { b.Maintenance = &api.MaintenanceInfo{} }},
	{"maintenance for 4 hours", "ColodMaintenanceForgotten", func(a, _ *simHost) { a.Maintenance = &api.MaintenanceInfo{} }},
	{"the witness is off", "ColodArbiterNotReady", func(a, b *simHost) { a.fail("arbiter", "it does not answer"); b.fail("arbiter", "it does not answer") }},
	{"only b cannot reach the witness", "ColodArbiterNotReady", func(_, b *simHost) { b.fail("arbiter", "it does not answer") }},
	{"settings are pending", "", func(a, b *simHost) { a.Pending = []string{"vm.memory=2G"}; b.Pending = a.Pending }},
	{"settings were undone", "", func(a, _ *simHost) { a.Undone = "vm.cpu=2: QEMU has no such model" }},
	{"a fallback is in force", "", func(a, _ *simHost) {
		a.Fallbacks = []fallback.Fallback{{Name: "no-kvm", Effect: "the VM is emulated", Cause: "there is no /dev/kvm", Fix: "Enable it"}}
	}},
	{"the VM is shut down", "", end("stopped")},
	{"the VM stays off after a reboot", "ColodRestartStuck", func(a, b *simHost) {
		end("stopped")(a, b)
		a.StartsAfter, b.StartsAfter = "a reboot", "a reboot"
	}},
	{"shut down, with one copy left", "", func(a, b *simHost) {
		end("stopped")(a, b)
		b.Disks = &api.DiskStatus{OneCopy: "only host b has its disks"}
	}},
	{"shut down, and b is off", "ColodPeerLost", func(a, b *simHost) { end("stopped")(a, b); a.lose(b) }},
	{"shut down, and a is off", "ColodDown", func(a, b *simHost) { end("stopped")(a, b); b.lose(a) }},
	{"the VM is deleted", "", end("deleted")},
	{"the VM is released", "", end("released")},
	{"a backup failed on host b", "ColodBackupFailed", func(_, b *simHost) { b.LastBackup = &api.BackupOutcome{Time: situationStart, Error: "no space"} }},
	{"two backups are missing", "ColodBackupOverdue", func(a, _ *simHost) { a.BackupOverdue = "the last is 3 days old" }},
	{"roles change often", "ColodRolesChanged", func(a, b *simHost) { a.Generation++; b.Generation++; a.sample.VMs[0].Faults++ }},
	{"it is moved often on request", "", func(a, b *simHost) { a.Generation++; b.Generation++ }},
	{"many checkpoints", "ColodManyCheckpoints", func(a, _ *simHost) { a.Checkpoints.Count += 80 }},
	{"long pauses", "ColodStandsStill", func(a, _ *simHost) { a.sample.VMs[0].Took.Stop.Add(time.Second) }},
	{"clients wait long", "ColodSlowRelease", func(a, _ *simHost) { a.sample.VMs[0].Traffic.Delay.Add(time.Second) }},
	{"b loses frames", "ColodFramesLost", func(_, b *simHost) { b.sample.VMs[0].Traffic.InputLost++ }},
	{"a tolerance hides too much", "ColodToleranceHidesTooMuch", func(a, _ *simHost) { a.sample.VMs[0].Reports.Tolerances[0].Followed++ }},
	{"the VM's clock is behind", "ColodGuestClockBehind", func(a, _ *simHost) { a.TimeLostMS = 17000 }},
	{"b's storage is nearly full", "ColodStorageLow", func(_, b *simHost) { b.fail("storage", "/var has 1 GiB free") }},
	{"one network path is silent", "ColodPathLost", func(a, _ *simHost) { a.Peers[0].Paths[1].Up = false }},
	{"a's certificate expires", "ColodCertificateEnds", func(a, _ *simHost) {
		a.sample.CertExpires = situationStart.AddDate(0, 0, 20)
		a.fail("certificate", "it expires soon")
	}},
	{"the witness's certificate has expired", "ColodEtcdCertificateEnds", func(a, _ *simHost) { a.sample.EtcdExpires["w:2379"] = situationStart }},
	{"a token expires", "ColodTokenEnds", func(a, _ *simHost) {
		a.sample.TokenExpires = map[string]time.Time{"prometheus": situationStart.AddDate(0, 0, 20)}
	}},
	{"a cannot keep its events", "ColodHistoryLost", func(a, _ *simHost) { a.sample.EventsLost++ }},
	{"b cannot write state_dir", "ColodPartFailed", func(_, b *simHost) { b.fail("state_dir", "it is read-only") }},
	{"a QEMU on b hung", "ColodVMHung", func(_, b *simHost) {
		b.sample.Supervision.Failures = map[string]uint64{"vm": b.sample.Supervision.Failures["vm"] + 1}
	}},
	{"b's heartbeat process ends often", "ColodHeartbeatsRestart", func(_, b *simHost) { b.sample.Supervision.HeartbeatRestarts++ }},
	{"b's configuration is not safe", "", func(_, b *simHost) {
		b.status.Warnings = []config.Problem{{Key: "vm.args", What: "it has a disk", Cure: "remove it"}}
	}},
}
