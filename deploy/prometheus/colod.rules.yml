# Alerts on colod. Scrape every node with the job name "colod"; docs/monitoring.md shows how.
# severity critical: clients are without service, or soon may be. warning: protection or comfort suffers. info: it may be harmless.
# Alerts keep your own labels, such as site. Of these, only host, hostname and node may differ between the hosts of one pair.
# For another one, such as rack: sed -i 's/hostname,/hostname, rack,/g' colod.rules.yml
# Generated from coordinator/health/alerts.
groups:
  - name: colod
    rules:
      - alert: ColodDown
        expr: up{job="colod"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "colod on {{ $labels.instance }} cannot be scraped"
          description: "Its VMs may still run, but nobody watches them. Check the host, and systemctl status colod."
      - alert: ColodNobodySpeaks
        # First: all hosts that can be scraped report that they are not the primary. That is no alarm if a host that cannot be scraped may be the
        # primary: the secondary is protected by it, or reaches it and waits.
        # Second: no host that had the VM until it went down can be scraped, for up to a week.
        expr: (max without (instance, job, host, hostname, node) (colod_pair_speaker) == 0
            unless max without (instance, job, host, hostname, node, state) (colod_pair_state{state="stopped"}) == 1
            unless max without (instance, job, host, hostname, node) (colod_pair_protected) == 1
            unless max without (instance, job, host, hostname, node) (
              (colod_pair_speaker == 0 unless ignoring (state) colod_pair_state{state=~"idle|claiming|promoting"} == 1)
              and ignoring (pair, peer, node) (
                label_replace(colod_peer_up == 1, "node", "$1", "peer", "(.+)") unless ignoring (instance, job, host, hostname, peer, version) colod_build_info
              )
              and ignoring (instance, job, host, hostname, node, pair) up{job="colod"} == 0
            )
          ) or (
            max without (instance, job, host, hostname, node) (
              max_over_time((colod_pair_speaker * 0 + time())[7d:5m])
              >= ignoring (job, pair) group_left () max_over_time(((up{job="colod"} == 1) * 0 + time())[7d:5m])
              and ignoring (job, pair) up{job="colod"} == 0
            ) * 0
            unless max without (instance, job, host, hostname, node) (colod_pair_speaker)
            unless min without (instance, job, host, hostname, node, state) (last_over_time(colod_pair_state{state="stopped"}[7d])) == 1
          )
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.pair }} does not serve clients"
          description: "No host is the primary. If no host of the VM can be scraped, check the hosts. Otherwise colod status shows why. The witness may be unreachable."
      - alert: ColodRestartStuck
        expr: max without (instance, job, host, hostname, node) (colod_pair_awaits_start) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.pair }} was shut down for a restart, and has not started again"
          description: "colod keeps trying. It needs the witness, and a host with the VM's newest disks. colod start {{ $labels.pair }} shows the obstacle."
      - alert: ColodGuestHalted
        expr: max without (instance, job, host, hostname, node) (colod_pair_halted) == 1
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.pair }} has stopped"
          description: "Its operating system crashed, hangs or suspended itself, KVM cannot run it, or a disk is full or fails. colod status shows which, and what to do."
      - alert: ColodGuestCrashed
        expr: max without (instance, job, host, hostname, node, kind) (increase(colod_guest_crashes_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pair }} crashed"
          description: "Its operating system crashed or hung. colod crashes on its hosts shows the last lines of its console."
      - alert: ColodGuestUnreachable
        expr: max without (instance, job, host, hostname, node) (colod_pair_unreachable and colod_pair_speaker == 1) == 1
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "clients cannot reach {{ $labels.pair }}"
          description: "The primary's host has no network to the clients, and no other host could take the VM over. colod status names the bridge and the network card."
      - alert: ColodTwoSpeakers
        expr: sum without (instance, job, host, hostname, node) (colod_pair_speaker) > 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "two hosts are the primary of {{ $labels.pair }}"
          description: "Clients may get contradicting answers. This only happens after colod failover --force. Stop the VM on the host that colod status does not name as primary."
      - alert: ColodClientsNetworkLost
        expr: colod_pair_unreachable == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no network to the clients of {{ $labels.pair }}"
          description: "Clients could not reach the VM on that host. Repair its bridge or network card, which colod status names."
      - alert: ColodDisksDamaged
        expr: max without (instance, job, host, hostname, node) (colod_pair_disks_damaged and colod_pair_speaker == 1) == 1
        labels: {severity: warning}
        annotations:
          summary: "a disk of {{ $labels.pair }} is damaged on one host"
          description: "The disks of the two hosts differ. The VM runs, but no host takes over until you choose. colod status says what differs. Check the disks of both hosts. colod disk repair VM copies the disks again."
      - alert: ColodDisksParted
        expr: max without (instance, job, host, hostname, node) (colod_pair_disks_parted) == 1
        for: 10s
        labels: {severity: warning}
        annotations:
          summary: "the disks of {{ $labels.pair }} have parted"
          description: "Two hosts have writes that the other one lacks, so the VM may be running with old data. colod keeps both disks. Find the right one, then run colod disk choose {{ $labels.pair }} HOST."
      - alert: ColodBackupFailed
        expr: colod_backup_failed == 1
        labels: {severity: warning}
        annotations:
          summary: "the backup of {{ $labels.pair }} on {{ $labels.instance }} has failed"
          description: "The VM is not affected, and its older backups are kept. colod status shows the cause. Fix it, and run the backup again."
      - alert: ColodBackupOverdue
        expr: colod_backup_overdue == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pair }} has had no backup for two nights"
          description: "The nightly run on {{ $labels.instance }} did not start, hangs or failed. Check systemctl status colod-nightly.timer and journalctl -u colod-nightly there."
      - alert: ColodUnprotected
        expr: max without (instance, job, host, hostname, node) (colod_pair_protected) == 0 and max without (instance, job, host, hostname, node) (colod_pair_speaker) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pair }} is unprotected"
          description: "The VM runs, but the next failure interrupts its service. Do not reboot the primary's host. colod status shows what is missing."
      - alert: ColodArbiterNotReady
        expr: colod_arbiter_ready == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "no host can take over the VMs of {{ $labels.instance }}"
          description: "{{ $labels.problem }}"
      - alert: ColodStorageLow
        expr: colod_storage_low == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the storage of {{ $labels.instance }} is nearly full"
          description: "Make space on both hosts, because their images grow alike. A VM is paused when no host has space for it. colod status names the file system."
      - alert: ColodPeerLost
        expr: colod_peer_up == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach host {{ $labels.peer }}"
          description: "Check the other host, and the network between the two."
      - alert: ColodPathLost
        expr: colod_path_up == 0 and ignoring (path) colod_peer_up == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "path {{ $labels.path }} from {{ $labels.instance }} to {{ $labels.peer }} is silent"
          description: "Check that network. The host counts as lost when all of its paths are silent."
      - alert: ColodRolesChanged
        # Not unless this host has seen two faults, because requested changes count as generations too.
        expr: changes(colod_pair_generation[10m]) > 4 unless increase(colod_pair_faults_total[10m]) < 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pair }} changes its roles again and again"
          description: "It lost its primary or its secondary several times in ten minutes. colod events {{ $labels.pair }} shows why."
      - alert: ColodManyCheckpoints
        # Without those of the timer: in epoch mode there are 40 a second, whether or not the copies agree.
        expr: rate(colod_checkpoints_total[5m]) - (sum without (reason) (rate(colod_checkpoint_reasons_total{reason="timer"}[5m])) or rate(colod_checkpoints_total[5m]) * 0) > 5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pair }} needs {{ $value | humanize }} checkpoints per second"
          description: "The two copies rarely agree. colod report summary shows what differs, and colod report suggest what helps."
      - alert: ColodStandsStill
        expr: histogram_quantile(0.99, sum without (instance, job, host, hostname, node) (rate(colod_checkpoint_stop_seconds_bucket[5m]))) > 0.25 or histogram_quantile(0.99, sum without (instance, job, host, hostname, node) (rate(colod_checkpoint_transfer_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "checkpoints pause {{ $labels.pair }} for {{ $value | humanizeDuration }}"
          description: "The VM changes much memory between checkpoints, or the network between the hosts is slow."
      - alert: ColodSlowRelease
        expr: histogram_quantile(0.99, sum without (instance, job, host, hostname, node) (rate(colod_release_delay_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "clients of {{ $labels.pair }} wait {{ $value | humanizeDuration }} for colod"
          description: "99 of 100 frames wait less. Check divergences, the load of both hosts, and the network between them."
      - alert: ColodFramesLost
        expr: sum without (job, direction) (rate(colod_lost_frames_total[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "colod on {{ $labels.instance }} is too slow for {{ $labels.pair }}"
          description: "Frames are lost before they can be compared, and each loss costs a checkpoint. colod needs more CPU."
      - alert: ColodGuestClockBehind
        expr: max without (instance, job, host, hostname, node) (colod_guest_time_lost_seconds) > 10
        labels: {severity: info}
        annotations:
          summary: "the clock of {{ $labels.pair }} has lost {{ $value | humanizeDuration }}"
          description: "Each checkpoint pauses the VM's clock, and colod cannot set it. Install qemu-guest-agent in the VM. If it runs already, the VM may lack its port, which colod reboot VM adds. A time service in the VM may have corrected the clock, which colod cannot see."
      - alert: ColodMaintenanceForgotten
        expr: colod_pair_maintenance == 1
        for: 4h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pair }} has been in maintenance for hours"
          description: "No host takes over automatically. colod maintenance off ends it."
      - alert: ColodCertificateEnds
        expr: colod_certificate_expiry_time_seconds - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Without it the hosts cannot connect. Run colod cert renew, or with playbooks rotate-certificates.yml."
      - alert: ColodEtcdCertificateEnds
        # Every host sees the members' certificates.
        expr: min without (instance, job, host, hostname, node) (colod_etcd_certificate_expiry_time_seconds) - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the certificate of the etcd member {{ $labels.member }} expires in {{ $value | humanizeDuration }}"
          description: "No host can take over when most members have none. Run colod cert renew, or with playbooks rotate-certificates.yml."
      - alert: ColodTokenEnds
        expr: min without (instance, job, host, hostname, node) (colod_token_expiry_time_seconds) - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the token {{ $labels.token }} expires in {{ $value | humanizeDuration }}"
          description: "The API refuses it after that. Replace it with colod access create and the same --role, and give the new token to its user. If nobody needs it, run colod access delete {{ $labels.token }}."
      - alert: ColodHistoryLost
        expr: increase(colod_events_lost_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot keep its events"
          description: "The disk of state_dir is full, slow or read-only."
      - alert: ColodPartFailed
        expr: max without (job, state) (colod_supervised_parts{state="failed"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} supervised part(s) of colod on {{ $labels.instance }} do not work"
          description: "colod status names them, with reasons. An unreachable host or path counts too."
      - alert: ColodVMHung
        expr: increase(colod_supervision_failures_total{part="vm"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "QEMU on {{ $labels.instance }} hung"
          description: "Its process neither ended nor answered. The other host has taken over, or the secondary was replaced. colod events shows which. If it runs the only copy of its VM, colod waits for it. Check the host's disks and memory."
      - alert: ColodHeartbeatsRestart
        expr: increase(colod_heartbeat_restarts_total[1h]) > 2
        labels: {severity: warning}
        annotations:
          summary: "the heartbeat process on {{ $labels.instance }} ends again and again"
          description: "Until the hosts have exchanged new keys, a lost host is noticed later. colod's log shows how the process ended."
      - alert: ColodToleranceHidesTooMuch
        expr: increase(colod_tolerance_divergences_total[1h]) > 10 and increase(colod_tolerance_divergences_total[1h]) > 0.1 * increase(colod_tolerance_uses_total[1h])
        labels: {severity: warning}
        annotations:
          summary: "tolerance {{ $labels.rule }} of {{ $labels.pair }} may hide too much"
          description: "{{ $value | humanize }} divergences in an hour followed what it had hidden. Something in the VM depends on the value. colod report summary names an example."
