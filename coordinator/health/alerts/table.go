package alerts

import (
	"fmt"
	"time"

	"colod/coordinator/health/metrics"
)

// This file is the table of all alerts. The rules for Prometheus and the daemon's own findings both
// come from it.
//
// alerts.go explains the fields of a row. Expr is the rule for Prometheus, and Find is the same
// test in Go, whose results are the findings. A row with SentAs has no Find, because the message
// that SentAs names covers the fault.

// perHost are the labels in which the hosts of one VM may differ. Rules aggregate without these
// labels, and never by a list of labels, because any other label may be an operator's, such as
// site, and tell VMs apart.
const perHost = "instance, job, host, hostname, node"

var table = []Condition{
	{
		Name: "ColodDown", Severity: Warning, For: time.Minute,
		Expr:        `up{job="colod"} == 0`,
		Summary:     "colod on {{ $labels.instance }} cannot be scraped",
		Description: "Its VMs may still run, but nobody watches them. Check the host, and systemctl status colod.",
		SentAs:      "ColodPeerLost", // by the other hosts
	},
	{
		Name: "ColodNobodySpeaks", Severity: Critical, For: 30 * time.Second,
		Comment: `First: all hosts that can be scraped report that they are not the primary. That is no alarm if a host that cannot be scraped may be the
primary: the secondary is protected by it, or reaches it and waits.
Second: no host that had the VM until it went down can be scraped, for up to a week.`,
		Expr: `(max without (` + perHost + `) (colod_pair_speaker) == 0
  unless max without (` + perHost + `, state) (colod_pair_state{state="stopped"}) == 1
  unless max without (` + perHost + `) (colod_pair_protected) == 1
  unless max without (` + perHost + `) (
    (colod_pair_speaker == 0 unless ignoring (state) colod_pair_state{state=~"idle|claiming|promoting"} == 1)
    and ignoring (pair, peer, node) (
      label_replace(colod_peer_up == 1, "node", "$1", "peer", "(.+)") unless ignoring (instance, job, host, hostname, peer, version) colod_build_info
    )
    and ignoring (` + perHost + `, pair) up{job="colod"} == 0
  )
) or (
  max without (` + perHost + `) (
    max_over_time((colod_pair_speaker * 0 + time())[7d:5m])
    >= ignoring (job, pair) group_left () max_over_time(((up{job="colod"} == 1) * 0 + time())[7d:5m])
    and ignoring (job, pair) up{job="colod"} == 0
  ) * 0
  unless max without (` + perHost + `) (colod_pair_speaker)
  unless min without (` + perHost + `, state) (last_over_time(colod_pair_state{state="stopped"}[7d])) == 1
)`,
		Summary:     "{{ $labels.pair }} does not serve clients",
		Description: "No host is the primary. If no host of the VM can be scraped, check the hosts. Otherwise colod status shows why. The witness may be unreachable.",
		SentAs:      "not_served",
	},
	{
		Name: "ColodRestartStuck", Severity: Critical, For: time.Minute,
		Expr:        `max without (` + perHost + `) (colod_pair_awaits_start) == 1`,
		Summary:     "{{ $labels.pair }} was shut down for a restart, and has not started again",
		Description: "colod keeps trying. It needs the witness, and a host with the VM's newest disks. colod start {{ $labels.pair }} shows the obstacle.",
		SentAs:      "not_served",
	},
	{
		Name: "ColodGuestHalted", Severity: Critical, For: 10 * time.Second,
		Expr:        `max without (` + perHost + `) (colod_pair_halted) == 1`,
		Summary:     "{{ $labels.pair }} has stopped",
		Description: "Its operating system crashed, hangs or suspended itself, KVM cannot run it, or a disk is full or fails. colod status shows which, and what to do.",
		SentAs:      "not_served",
	},
	{
		Name: "ColodGuestCrashed", Severity: Warning,
		Expr:        `max without (` + perHost + `, kind) (increase(colod_guest_crashes_total[1h])) > 0`,
		Summary:     "{{ $labels.pair }} crashed",
		Description: "Its operating system crashed or hung. colod crashes on its hosts shows the last lines of its console.",
		SentAs:      "crashed",
	},
	{
		Name: "ColodGuestUnreachable", Severity: Critical, For: 10 * time.Second,
		Expr:        `max without (` + perHost + `) (colod_pair_unreachable and colod_pair_speaker == 1) == 1`,
		Summary:     "clients cannot reach {{ $labels.pair }}",
		Description: "The primary's host has no network to the clients, and no other host could take the VM over. colod status names the bridge and the network card.",
		SentAs:      "not_served",
	},
	{
		Name: "ColodTwoSpeakers", Severity: Critical, For: 2 * time.Minute,
		Expr:        `sum without (` + perHost + `) (colod_pair_speaker) > 1`,
		Summary:     "two hosts are the primary of {{ $labels.pair }}",
		Description: "Clients may get contradicting answers. This only happens after colod failover --force. Stop the VM on the host that colod status does not name as primary.",
		Find:        eachVM(findTwoPrimaries),
	},
	{
		Name: "ColodClientsNetworkLost", Severity: Warning, For: 2 * time.Minute,
		Expr:        `colod_pair_unreachable == 1`,
		Summary:     "{{ $labels.instance }} has no network to the clients of {{ $labels.pair }}",
		Description: "Clients could not reach the VM on that host. Repair its bridge or network card, which colod status names.",
		Find: eachVM(func(_ *view, p *metrics.VM) []match {
			return when(p.Status.Unreachable != "", match{reason: p.Status.Unreachable, quiet: isPrimary(p.Status)})
		}),
	},
	{
		Name: "ColodDisksDamaged", Severity: Warning,
		Expr:        `max without (` + perHost + `) (colod_pair_disks_damaged and colod_pair_speaker == 1) == 1`,
		Summary:     "a disk of {{ $labels.pair }} is damaged on one host",
		Description: "The disks of the two hosts differ. The VM runs, but no host takes over until you choose. colod status says what differs. Check the disks of both hosts. colod disk repair VM copies the disks again.",
		SentAs:      "damaged",
	},
	{
		Name: "ColodDisksParted", Severity: Warning, For: 10 * time.Second,
		Expr:        `max without (` + perHost + `) (colod_pair_disks_parted) == 1`,
		Summary:     "the disks of {{ $labels.pair }} have parted",
		Description: "Two hosts have writes that the other one lacks, so the VM may be running with old data. colod keeps both disks. Find the right one, then run colod disk choose {{ $labels.pair }} HOST.",
		Find: eachVM(func(_ *view, p *metrics.VM) []match {
			if st := p.Status; st.Disks != nil && st.Disks.Parted != "" {
				return []match{{reason: st.Disks.Parted, quiet: st.Speaker != "" && st.Speaker != st.Node}}
			}
			return nil
		}),
	},
	{
		Name: "ColodBackupFailed", Severity: Warning,
		Expr:        `colod_backup_failed == 1`,
		Summary:     "the backup of {{ $labels.pair }} on {{ $labels.instance }} has failed",
		Description: "The VM is not affected, and its older backups are kept. colod status shows the cause. Fix it, and run the backup again.",
		Advice:      "Fix the cause, and run the backup again. The VM is not affected, and its older backups are kept.",
		Find: eachVM(func(_ *view, p *metrics.VM) []match {
			if b := p.Status.LastBackup; b != nil && b.Error != "" {
				return []match{{reason: b.Error}}
			}
			return nil
		}),
	},
	{
		Name: "ColodBackupOverdue", Severity: Warning,
		Expr:        `colod_backup_overdue == 1`,
		Summary:     "{{ $labels.pair }} has had no backup for two nights",
		Description: "The nightly run on {{ $labels.instance }} did not start, hangs or failed. Check systemctl status colod-nightly.timer and journalctl -u colod-nightly there.",
		Find: eachVM(func(_ *view, p *metrics.VM) []match {
			return when(p.Status.BackupOverdue != "", match{reason: p.Status.BackupOverdue})
		}),
	},
	{
		Name: "ColodUnprotected", Severity: Warning, For: 5 * time.Minute,
		Expr:        `max without (` + perHost + `) (colod_pair_protected) == 0 and max without (` + perHost + `) (colod_pair_speaker) == 1`,
		Summary:     "{{ $labels.pair }} is unprotected",
		Description: "The VM runs, but the next failure interrupts its service. Do not reboot the primary's host. colod status shows what is missing.",
		SentAs:      "unprotected",
	},
	{
		Name: "ColodArbiterNotReady", Severity: Warning, For: time.Minute,
		Expr:        `colod_arbiter_ready == 0`,
		Summary:     "no host can take over the VMs of {{ $labels.instance }}",
		Description: "{{ $labels.problem }}",
		Advice:      "Repair the witness (etcd), or the network to it. Until then, the failure of a host stops its VMs.",
		Find: func(v *view) []match {
			problem, failed := v.failed(partWitness)
			return when(failed, match{reason: problem})
		},
	},
	{
		Name: "ColodStorageLow", Severity: Warning, For: time.Minute,
		Expr:        `colod_storage_low == 1`,
		Summary:     "the storage of {{ $labels.instance }} is nearly full",
		Description: "Make space on both hosts, because their images grow alike. A VM is paused when no host has space for it. colod status names the file system.",
		Advice:      "Make space on both hosts, because their images grow alike. A VM is paused when no host has space for it.",
		Find: func(v *view) []match {
			reason, failed := v.failed(partStorage)
			return when(failed, match{reason: reason})
		},
	},
	{
		Name: "ColodPeerLost", Severity: Warning, For: time.Minute,
		Expr:        `colod_peer_up == 0`,
		Summary:     "{{ $labels.instance }} cannot reach host {{ $labels.peer }}",
		Description: "Check the other host, and the network between the two.",
		Find:        findLostPeers,
	},
	{
		Name: "ColodPathLost", Severity: Warning, For: time.Minute,
		Expr:        `colod_path_up == 0 and ignoring (path) colod_peer_up == 1`,
		Summary:     "path {{ $labels.path }} from {{ $labels.instance }} to {{ $labels.peer }} is silent",
		Description: "Check that network. The host counts as lost when all of its paths are silent.",
		Find:        findLostPaths,
	},
	{
		Name: "ColodRolesChanged", Severity: Warning,
		Comment:     `Not unless this host has seen two faults, because requested changes count as generations too.`,
		Expr:        `changes(colod_pair_generation[10m]) > 4 unless increase(colod_pair_faults_total[10m]) < 2`,
		Summary:     "{{ $labels.pair }} changes its roles again and again",
		Description: "It lost its primary or its secondary several times in ten minutes. colod events {{ $labels.pair }} shows why.",
		Once:        true,
		Find: eachVM(func(v *view, p *metrics.VM) []match {
			n := v.changes("generation "+p.Status.Pair, p.Status.Generation, 10*time.Minute)
			faults := v.increase("faults "+p.Status.Pair, p.Faults, 10*time.Minute)
			return when(n > 4 && faults > 1, match{quiet: !isPrimary(p.Status) || p.Status.Maintenance != nil})
		}),
	},
	{
		Name: "ColodManyCheckpoints", Severity: Warning, For: 15 * time.Minute,
		Comment:     `Without those of the timer: in epoch mode there are 40 a second, whether or not the copies agree.`,
		Expr:        `rate(colod_checkpoints_total[5m]) - (sum without (reason) (rate(colod_checkpoint_reasons_total{reason="timer"}[5m])) or rate(colod_checkpoints_total[5m]) * 0) > 5`,
		Summary:     "{{ $labels.pair }} needs {{ $value | humanize }} checkpoints per second",
		Description: "The two copies rarely agree. colod report summary shows what differs, and colod report suggest what helps.",
		Once:        true,
		Find:        eachVM(findManyCheckpoints),
	},
	{
		Name: "ColodStandsStill", Severity: Warning, For: 10 * time.Minute,
		Expr: `histogram_quantile(0.99, sum without (` + perHost + `) (rate(colod_checkpoint_stop_seconds_bucket[5m]))) > 0.25` +
			` or histogram_quantile(0.99, sum without (` + perHost + `) (rate(colod_checkpoint_transfer_seconds_bucket[5m]))) > 0.25`,
		Summary:     "checkpoints pause {{ $labels.pair }} for {{ $value | humanizeDuration }}",
		Description: "The VM changes much memory between checkpoints, or the network between the hosts is slow.",
		Once:        true,
		Find: eachVM(func(v *view, p *metrics.VM) []match {
			// A VM may resume before the transfer ends, but its output waits. So its clients see a
			// pause for the whole transfer.
			found := append(v.findSlow("pauses "+p.Status.Pair, &p.Took.Stop, 250*time.Millisecond),
				v.findSlow("transfers "+p.Status.Pair, &p.Took.Transfer, 250*time.Millisecond)...)
			return found[:min(len(found), 1)]
		}),
	},
	{
		Name: "ColodSlowRelease", Severity: Warning, For: 10 * time.Minute,
		Expr:        `histogram_quantile(0.99, sum without (` + perHost + `) (rate(colod_release_delay_seconds_bucket[5m]))) > 0.5`,
		Summary:     "clients of {{ $labels.pair }} wait {{ $value | humanizeDuration }} for colod",
		Description: "99 of 100 frames wait less. Check divergences, the load of both hosts, and the network between them.",
		Once:        true,
		Find: eachVM(func(v *view, p *metrics.VM) []match {
			return v.findSlow("frames "+p.Status.Pair, p.Traffic.Delay, 500*time.Millisecond)
		}),
	},
	{
		Name: "ColodFramesLost", Severity: Warning, For: 5 * time.Minute,
		Expr:        `sum without (job, direction) (rate(colod_lost_frames_total[5m])) > 0`,
		Summary:     "colod on {{ $labels.instance }} is too slow for {{ $labels.pair }}",
		Description: "Frames are lost before they can be compared, and each loss costs a checkpoint. colod needs more CPU.",
		Once:        true,
		Find: eachVM(func(v *view, p *metrics.VM) []match {
			// A single loss counts for the whole span, so the span must be shorter than For.
			n := v.increase("lost "+p.Status.Pair, p.Traffic.InputLost+p.Traffic.OutputLost, 4*time.Minute)
			return when(n > 0, match{reason: fmt.Sprintf("%d frames were lost in 4 minutes", n)})
		}),
	},
	{
		Name: "ColodGuestClockBehind", Severity: Info,
		Expr:        `max without (` + perHost + `) (colod_guest_time_lost_seconds) > 10`,
		Summary:     "the clock of {{ $labels.pair }} has lost {{ $value | humanizeDuration }}",
		Description: "Each checkpoint pauses the VM's clock, and colod cannot set it. Install qemu-guest-agent in the VM. If it runs already, the VM may lack its port, which colod reboot VM adds. A time service in the VM may have corrected the clock, which colod cannot see.",
		Once:        true,
		Find: eachVM(func(_ *view, p *metrics.VM) []match {
			lost := time.Duration(p.Status.TimeLostMS) * time.Millisecond
			return when(lost > 10*time.Second, match{value: lost.Round(time.Second).String()})
		}),
	},
	{
		Name: "ColodMaintenanceForgotten", Severity: Warning, For: 4 * time.Hour,
		Expr:        `colod_pair_maintenance == 1`,
		Summary:     "{{ $labels.pair }} has been in maintenance for hours",
		Description: "No host takes over automatically. colod maintenance off ends it.",
		Find: eachVM(func(_ *view, p *metrics.VM) []match {
			if st := p.Status; st.Maintenance != nil {
				return []match{{reason: st.Maintenance.Why, quiet: st.Speaker != "" && st.Speaker != st.Node}}
			}
			return nil
		}),
	},
	{
		Name: "ColodCertificateEnds", Severity: Warning,
		Expr:        `colod_certificate_expiry_time_seconds - time() < 30 * 86400`,
		Summary:     "the certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}",
		Description: "Without it the hosts cannot connect. Run colod cert renew, or with playbooks rotate-certificates.yml.",
		Find:        func(v *view) []match { return v.findExpiry(partCertificate, v.CertExpires, nil) },
	},
	{
		Name: "ColodEtcdCertificateEnds", Severity: Warning,
		Comment:     `Every host sees the members' certificates.`,
		Expr:        `min without (` + perHost + `) (colod_etcd_certificate_expiry_time_seconds) - time() < 30 * 86400`,
		Summary:     "the certificate of the etcd member {{ $labels.member }} expires in {{ $value | humanizeDuration }}",
		Description: "No host can take over when most members have none. Run colod cert renew, or with playbooks rotate-certificates.yml.",
		Find:        findEtcdExpiry,
	},
	{
		Name: "ColodTokenEnds", Severity: Warning,
		Expr:        `min without (` + perHost + `) (colod_token_expiry_time_seconds) - time() < 30 * 86400`,
		Summary:     "the token {{ $labels.token }} expires in {{ $value | humanizeDuration }}",
		Description: "The API refuses it after that. Replace it with colod access create and the same --role, and give the new token to its user. If nobody needs it, run colod access delete {{ $labels.token }}.",
		Find:        findTokenExpiry,
	},
	{
		Name: "ColodHistoryLost", Severity: Warning,
		Expr:        `increase(colod_events_lost_total[1h]) > 0`,
		Summary:     "{{ $labels.instance }} cannot keep its events",
		Description: "The disk of state_dir is full, slow or read-only.",
		Once:        true,
		Find:        func(v *view) []match { return when(v.increase("events", v.EventsLost, time.Hour) > 0, match{}) },
	},
	{
		Name: "ColodPartFailed", Severity: Warning, For: 2 * time.Minute,
		Expr:        `max without (job, state) (colod_supervised_parts{state="failed"}) > 0`,
		Summary:     "{{ $value }} supervised part(s) of colod on {{ $labels.instance }} do not work",
		Description: "colod status names them, with reasons. An unreachable host or path counts too.",
		Title:       "{{ $labels.what }} on {{ $labels.instance }} does not work",
		Advice:      "Fix that cause. colod doctor on {{ $labels.instance }} checks the host.",
		Find:        findFailedParts,
	},
	{
		Name: "ColodVMHung", Severity: Warning,
		Expr:        `increase(colod_supervision_failures_total{part="vm"}[15m]) > 0`,
		Summary:     "QEMU on {{ $labels.instance }} hung",
		Description: "Its process neither ended nor answered. The other host has taken over, or the secondary was replaced. colod events shows which. If it runs the only copy of its VM, colod waits for it. Check the host's disks and memory.",
		Once:        true,
		Find: func(v *view) []match {
			return when(v.increase("hangs", v.Supervision.Failures["vm"], 15*time.Minute) > 0, match{})
		},
	},
	{
		Name: "ColodHeartbeatsRestart", Severity: Warning,
		Expr:        `increase(colod_heartbeat_restarts_total[1h]) > 2`,
		Summary:     "the heartbeat process on {{ $labels.instance }} ends again and again",
		Description: "Until the hosts have exchanged new keys, a lost host is noticed later. colod's log shows how the process ended.",
		Once:        true,
		Find: func(v *view) []match {
			return when(v.increase("heartbeats", v.Supervision.HeartbeatRestarts, time.Hour) > 2, match{})
		},
	},
	{
		Name: "ColodToleranceHidesTooMuch", Severity: Warning,
		Expr:        `increase(colod_tolerance_divergences_total[1h]) > 10 and increase(colod_tolerance_divergences_total[1h]) > 0.1 * increase(colod_tolerance_uses_total[1h])`,
		Summary:     "tolerance {{ $labels.rule }} of {{ $labels.pair }} may hide too much",
		Description: "{{ $value | humanize }} divergences in an hour followed what it had hidden. Something in the VM depends on the value. colod report summary names an example.",
		Once:        true,
		Find:        eachVM(findHidingTolerances),
	},
}
