# promtool test rules colod-hours.test.yml
# What takes long is looked at once a minute, as Prometheus does by default: the rules look a week back, which is slow.
rule_files: [colod.rules.yml]
evaluation_interval: 1m
tests:
  # Both hosts are down, for hours. Pair h was ended on purpose before, and pair r was removed from the configuration.
  - interval: 1m
    input_series:
      - series: 'up{job="colod", instance="a"}'
        values: "1x60 0x60"
      - series: 'up{job="colod", instance="b"}'
        values: "1x62 0x60"
      - series: 'colod_pair_speaker{pair="g", instance="a"}'
        values: "1x60 stale"
      - series: 'colod_pair_speaker{pair="g", instance="b"}'
        values: "0x62 stale"
      - series: 'colod_pair_protected{pair="g", instance="b"}'
        values: "1x62 stale"
      - series: 'colod_pair_speaker{pair="h", instance="a"}'
        values: "0x60 stale"
      - series: 'colod_pair_state{pair="h", state="stopped", instance="a"}'
        values: "1x60 stale"
      - series: 'colod_pair_speaker{pair="r", instance="a"}'
        values: "1x20 stale"
    alert_rule_test:
      - eval_time: 60m
        alertname: ColodNobodySpeaks
      - eval_time: 65m
        alertname: ColodNobodySpeaks
        exp_alerts:
          - exp_labels: {severity: critical, pair: g}
            exp_annotations:
              summary: "g does not serve clients"
              description: &silent "No host is the primary. If no host of the VM can be scraped, check the hosts. Otherwise colod status shows why. The witness may be unreachable."
      - eval_time: 110m
        alertname: ColodNobodySpeaks
        exp_alerts:
          - exp_labels: {severity: critical, pair: g}
            exp_annotations: {summary: "g does not serve clients", description: *silent}
  # Only the scrape of a fails, on which the guests speak: b is protected by it in g, and waits for it in h. In i both could be scraped
  # before and a does not speak either; b wins no record.
  - interval: 1m
    input_series:
      - series: 'up{job="colod", instance="a"}'
        values: "1x10 0x60"
      - series: 'up{job="colod", instance="b"}'
        values: "1x70"
      - series: 'colod_build_info{node="a", instance="a"}'
        values: "1x10 stale"
      - series: 'colod_build_info{node="b", instance="b"}'
        values: "1x70"
      - series: 'colod_peer_up{peer="a", instance="b"}'
        values: "1x70"
      - series: 'colod_pair_speaker{pair="g", instance="a"}'
        values: "1x10 stale"
      - series: 'colod_pair_speaker{pair="g", instance="b"}'
        values: "0x70"
      - series: 'colod_pair_protected{pair="g", instance="b"}'
        values: "1x70"
      - series: 'colod_pair_speaker{pair="h", instance="a"}'
        values: "1x10 stale"
      - series: 'colod_pair_speaker{pair="h", instance="b"}'
        values: "0x70"
      - series: 'colod_pair_state{pair="h", state="standby", instance="b"}'
        values: "1x70"
      - series: 'colod_pair_speaker{pair="i", instance="b"}'
        values: "0x70"
      - series: 'colod_pair_state{pair="i", state="claiming", instance="b"}'
        values: "1x70"
    alert_rule_test:
      - eval_time: 30m
        alertname: ColodNobodySpeaks
        exp_alerts:
          - exp_labels: {severity: critical, pair: i}
            exp_annotations: {summary: "i does not serve clients", description: *silent}
  # a is lost and b, which waited for it, does not take over; then the same with both there.
  - interval: 1m
    input_series:
      - series: 'up{job="colod", instance="a"}'
        values: "1x10 0x20 1x30"
      - series: 'up{job="colod", instance="b"}'
        values: "1x60"
      - series: 'colod_build_info{node="a", instance="a"}'
        values: "1x10 stale _x19 1x30"
      - series: 'colod_build_info{node="b", instance="b"}'
        values: "1x60"
      - series: 'colod_peer_up{peer="a", instance="b"}'
        values: "1x10 0x20 1x30"
      - series: 'colod_pair_speaker{pair="g", instance="a"}'
        values: "1x10 stale _x19 0x30"
      - series: 'colod_pair_speaker{pair="g", instance="b"}'
        values: "0x60"
      - series: 'colod_pair_state{pair="g", state="standby", instance="b"}'
        values: "1x60"
    alert_rule_test:
      - eval_time: 20m
        alertname: ColodNobodySpeaks
        exp_alerts:
          - exp_labels: {severity: critical, pair: g}
            exp_annotations: {summary: "g does not serve clients", description: *silent}
      - eval_time: 50m
        alertname: ColodNobodySpeaks
        exp_alerts:
          - exp_labels: {severity: critical, pair: g}
            exp_annotations: {summary: "g does not serve clients", description: *silent}
  # A hung virtual machine, a part that fails, heartbeats that end, and a rule that hides too much.
  - interval: 1m
    input_series:
      - series: 'colod_supervision_failures_total{part="vm", instance="a"}'
        values: "0x10 1x50"
      - series: 'colod_supervision_failures_total{part="path", instance="a"}'
        values: "0x10 9x50"
      - series: 'colod_supervised_parts{state="failed", instance="a"}'
        values: "0x10 1x5 0x45"
      - series: 'colod_heartbeat_restarts_total{instance="a"}'
        values: "0x10 5x50"
      - series: 'colod_tolerance_divergences_total{pair="g", rule="cookie", instance="a"}'
        values: "0+1x60"
      - series: 'colod_tolerance_uses_total{pair="g", rule="cookie", instance="a"}'
        values: "0+2x60"
      - series: 'colod_tolerance_divergences_total{pair="g", rule="date", instance="a"}'
        values: "0+1x60"
      - series: 'colod_tolerance_uses_total{pair="g", rule="date", instance="a"}'
        values: "0+200x60"
    alert_rule_test:
      - eval_time: 9m
        alertname: ColodVMHung
      - eval_time: 12m
        alertname: ColodVMHung
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, part: vm}
            exp_annotations:
              summary: "QEMU on a hung"
              description: "Its process neither ended nor answered. The other host has taken over, or the secondary was replaced. colod events shows which. If it runs the only copy of its VM, colod waits for it. Check the host's disks and memory."
      - eval_time: 14m
        alertname: ColodPartFailed
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "1 supervised part(s) of colod on a do not work"
              description: "colod status names them, with reasons. An unreachable host or path counts too."
      - eval_time: 30m
        alertname: ColodPartFailed
      - eval_time: 30m
        alertname: ColodHeartbeatsRestart
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "the heartbeat process on a ends again and again"
              description: "Until the hosts have exchanged new keys, a lost host is noticed later. colod's log shows how the process ended."
      - eval_time: 60m
        alertname: ColodToleranceHidesTooMuch
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, pair: g, rule: cookie}
            exp_annotations:
              summary: "tolerance cookie of g may hide too much"
              description: "60 divergences in an hour followed what it had hidden. Something in the VM depends on the value. colod report summary names an example."
  # A guest that crashed in both copies was rebooted.
  - interval: 1m
    input_series:
      - {series: 'colod_guest_crashes_total{job="colod", instance="a", pair="g", kind="panic"}', values: "0 0 1x20"}
      - {series: 'colod_guest_crashes_total{job="colod", instance="b", pair="g", kind="panic"}', values: "0 0 1x20"}
      - {series: 'colod_guest_crashes_total{job="colod", instance="a", pair="h", kind="panic"}', values: "0x22"}
    alert_rule_test:
      - eval_time: 10m
        alertname: ColodGuestCrashed
        exp_alerts:
          - exp_labels: {severity: warning, pair: g}
            exp_annotations:
              summary: "g crashed"
              description: "Its operating system crashed or hung. colod crashes on its hosts shows the last lines of its console."
  # e keeps its copies in step by epochs; d diverges all the time, and has a timer too; n has none.
  - interval: 1m
    input_series:
      - series: 'colod_checkpoints_total{pair="e", instance="a"}'
        values: "0+2400x30"
      - series: 'colod_checkpoint_reasons_total{pair="e", reason="timer", instance="a"}'
        values: "0+2400x30"
      - series: 'colod_checkpoints_total{pair="d", instance="a"}'
        values: "0+540x30"
      - series: 'colod_checkpoint_reasons_total{pair="d", reason="timer", instance="a"}'
        values: "0+60x30"
      - series: 'colod_checkpoint_reasons_total{pair="d", reason="payload", instance="a"}'
        values: "0+480x30"
      - series: 'colod_checkpoints_total{pair="n", instance="a"}'
        values: "0+360x30"
    alert_rule_test:
      - eval_time: 25m
        alertname: ColodManyCheckpoints
        exp_alerts:
          - exp_labels: {severity: warning, pair: d, instance: a}
            exp_annotations:
              summary: "d needs 8 checkpoints per second"
              description: "The two copies rarely agree. colod report summary shows what differs, and colod report suggest what helps."
          - exp_labels: {severity: warning, pair: n, instance: a}
            exp_annotations:
              summary: "n needs 6 checkpoints per second"
              description: "The two copies rarely agree. colod report summary shows what differs, and colod report suggest what helps."
