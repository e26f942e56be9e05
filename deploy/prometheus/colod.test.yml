# promtool test rules colod.test.yml
rule_files: [colod.rules.yml]
evaluation_interval: 10s
tests:
  # a speaks alone after b was lost; before, both were there.
  - interval: 10s
    input_series:
      - series: 'up{job="colod", instance="a"}'
        values: "1x120"
      - series: 'up{job="colod", instance="b"}'
        values: "1x12 0x108"
      - series: 'colod_pair_speaker{pair="g", instance="a"}'
        values: "1x120"
      - series: 'colod_pair_speaker{pair="g", instance="b"}'
        values: "0x12"
      - series: 'colod_pair_protected{pair="g", instance="a"}'
        values: "1x12 0x108"
      - series: 'colod_pair_state{pair="g", state="stopped", instance="a"}'
        values: "0x120"
    alert_rule_test:
      - eval_time: 2m
        alertname: ColodDown
      - eval_time: 10m
        alertname: ColodDown
        exp_alerts:
          - exp_labels: {severity: warning, job: colod, instance: b}
            exp_annotations:
              summary: "colod on b cannot be scraped"
              description: "Its VMs may still run, but nobody watches them. Check the host, and systemctl status colod."
      - eval_time: 5m
        alertname: ColodUnprotected
      - eval_time: 10m
        alertname: ColodUnprotected
        exp_alerts:
          - exp_labels: {severity: warning, pair: g}
            exp_annotations:
              summary: "g is unprotected"
              description: "The VM runs, but the next failure interrupts its service. Do not reboot the primary's host. colod status shows what is missing."
      - eval_time: 10m
        alertname: ColodNobodySpeaks
      - eval_time: 10m
        alertname: ColodTwoSpeakers
  # Nobody speaks; and a guest that was ended on purpose is no alarm.
  - interval: 10s
    input_series:
      - series: 'colod_pair_speaker{pair="g", instance="a"}'
        values: "0x60"
      - series: 'colod_pair_state{pair="g", state="stopped", instance="a"}'
        values: "0x60"
      - series: 'colod_pair_speaker{pair="h", instance="a"}'
        values: "0x60"
      - series: 'colod_pair_state{pair="h", state="stopped", instance="a"}'
        values: "1x60"
    alert_rule_test:
      - eval_time: 5m
        alertname: ColodNobodySpeaks
        exp_alerts:
          - exp_labels: {severity: critical, pair: g}
            exp_annotations:
              summary: "g does not serve clients"
              description: "No host is the primary. If no host of the VM can be scraped, check the hosts. Otherwise colod status shows why. The witness may be unreachable."
  # Two speakers, many checkpoints, one path of two.
  - interval: 10s
    input_series:
      - series: 'colod_pair_speaker{pair="g", instance="a"}'
        values: "1x60"
      - series: 'colod_pair_speaker{pair="g", instance="b"}'
        values: "1x60"
      - series: 'colod_path_up{peer="b", path="1", instance="a"}'
        values: "0x60"
      - series: 'colod_path_up{peer="b", path="0", instance="a"}'
        values: "1x60"
      - series: 'colod_peer_up{peer="b", instance="a"}'
        values: "1x60"
    alert_rule_test:
      - eval_time: 5m
        alertname: ColodTwoSpeakers
        exp_alerts:
          - exp_labels: {severity: critical, pair: g}
            exp_annotations:
              summary: "two hosts are the primary of g"
              description: "Clients may get contradicting answers. This only happens after colod failover --force. Stop the VM on the host that colod status does not name as primary."
      - eval_time: 5m
        alertname: ColodPathLost
        exp_alerts:
          - exp_labels: {severity: warning, peer: b, path: "1", instance: a}
            exp_annotations:
              summary: "path 1 from a to b is silent"
              description: "Check that network. The host counts as lost when all of its paths are silent."

  # The arbiter is full on one node's word, and well on the other's.
  - interval: 10s
    input_series:
      - series: 'colod_arbiter_ready{problem="etcd is full: empty it", instance="a"}'
        values: "0x30"
      - series: 'colod_arbiter_ready{problem="", instance="b"}'
        values: "1x30"
    alert_rule_test:
      - eval_time: 3m
        alertname: ColodArbiterNotReady
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, problem: "etcd is full: empty it"}
            exp_annotations:
              summary: "no host can take over the VMs of a"
              description: "etcd is full: empty it"
  # A guest whose system crashed is protected and answers nobody.
  - interval: 10s
    input_series:
      - series: 'colod_pair_halted{pair="g", instance="a"}'
        values: "0x6 1x12"
      - series: 'colod_pair_halted{pair="g", instance="b"}'
        values: "0x18"
    alert_rule_test:
      - eval_time: 1m
        alertname: ColodGuestHalted
      - eval_time: 2m
        alertname: ColodGuestHalted
        exp_alerts:
          - exp_labels: {severity: critical, pair: g}
            exp_annotations:
              summary: "g has stopped"
              description: "Its operating system crashed, hangs or suspended itself, KVM cannot run it, or a disk is full or fails. colod status shows which, and what to do."
  # a has lost its network to the clients. u runs there, and no other node has it either; v runs on b.
  - interval: 10s
    input_series:
      - series: 'colod_pair_unreachable{pair="u", instance="a"}'
        values: "0x6 1x24"
      - series: 'colod_pair_speaker{pair="u", instance="a"}'
        values: "1x30"
      - series: 'colod_pair_unreachable{pair="v", instance="a"}'
        values: "0x6 1x24"
      - series: 'colod_pair_speaker{pair="v", instance="a"}'
        values: "0x30"
      - series: 'colod_pair_unreachable{pair="v", instance="b"}'
        values: "0x30"
      - series: 'colod_pair_speaker{pair="v", instance="b"}'
        values: "1x30"
    alert_rule_test:
      - eval_time: 1m
        alertname: ColodGuestUnreachable
      - eval_time: 2m
        alertname: ColodGuestUnreachable
        exp_alerts:
          - exp_labels: {severity: critical, pair: u}
            exp_annotations:
              summary: "clients cannot reach u"
              description: "The primary's host has no network to the clients, and no other host could take the VM over. colod status names the bridge and the network card."
      - eval_time: 4m
        alertname: ColodClientsNetworkLost
        exp_alerts:
          - exp_labels: {severity: warning, pair: u, instance: a}
            exp_annotations:
              summary: "a has no network to the clients of u"
              description: "Clients could not reach the VM on that host. Repair its bridge or network card, which colod status names."
          - exp_labels: {severity: warning, pair: v, instance: a}
            exp_annotations:
              summary: "a has no network to the clients of v"
              description: "Clients could not reach the VM on that host. Repair its bridge or network card, which colod status names."
  # The primary's node of k knows of damage; the secondary's node of l remembers some, and its disks were copied again.
  - interval: 10s
    input_series:
      - series: 'colod_pair_disks_damaged{pair="k", instance="a"}'
        values: "0x6 1x30"
      - series: 'colod_pair_speaker{pair="k", instance="a"}'
        values: "1x36"
      - series: 'colod_pair_disks_damaged{pair="l", instance="a"}'
        values: "1x36"
      - series: 'colod_pair_speaker{pair="l", instance="a"}'
        values: "0x36"
    alert_rule_test:
      - eval_time: 50s
        alertname: ColodDisksDamaged
      - eval_time: 2m
        alertname: ColodDisksDamaged
        exp_alerts:
          - exp_labels: {severity: warning, pair: k}
            exp_annotations:
              summary: "a disk of k is damaged on one host"
              description: "The disks of the two hosts differ. The VM runs, but no host takes over until you choose. colod status says what differs. Check the disks of both hosts. colod disk repair VM copies the disks again."
  # Both hosts report that the disks of m have parted.
  - interval: 10s
    input_series:
      - series: 'colod_pair_disks_parted{pair="m", instance="a"}'
        values: "0x6 1x30"
      - series: 'colod_pair_disks_parted{pair="m", instance="b"}'
        values: "0x6 1x30"
    alert_rule_test:
      - eval_time: 50s
        alertname: ColodDisksParted
      - eval_time: 3m
        alertname: ColodDisksParted
        exp_alerts:
          - exp_labels: {severity: warning, pair: m}
            exp_annotations:
              summary: "the disks of m have parted"
              description: "Two hosts have writes that the other one lacks, so the VM may be running with old data. colod keeps both disks. Find the right one, then run colod disk choose m HOST."
  # The token t1 ends in 20 days, and t2 in a year.
  - interval: 10s
    input_series:
      - series: 'colod_token_expiry_time_seconds{token="t1", instance="a"}'
        values: "1728000x12"
      - series: 'colod_token_expiry_time_seconds{token="t1", instance="b"}'
        values: "1728000x12"
      - series: 'colod_token_expiry_time_seconds{token="t2", instance="a"}'
        values: "31536000x12"
    alert_rule_test:
      - eval_time: 1m
        alertname: ColodTokenEnds
        exp_alerts:
          - exp_labels: {severity: warning, token: t1}
            exp_annotations:
              summary: "the token t1 expires in 19d 23h 59m 0s"
              description: "The API refuses it after that. Replace it with colod access create and the same --role, and give the new token to its user. If nobody needs it, run colod access delete t1."
  # Two nodes see the members of etcd; the certificate of m1 ends in 20 days, that of m2 in a year.
  - interval: 10s
    input_series:
      - series: 'colod_etcd_certificate_expiry_time_seconds{member="m1", instance="a"}'
        values: "1728000x12"
      - series: 'colod_etcd_certificate_expiry_time_seconds{member="m1", instance="b"}'
        values: "1728000x12"
      - series: 'colod_etcd_certificate_expiry_time_seconds{member="m2", instance="a"}'
        values: "31536000x12"
    alert_rule_test:
      - eval_time: 1m
        alertname: ColodEtcdCertificateEnds
        exp_alerts:
          - exp_labels: {severity: warning, member: m1}
            exp_annotations:
              summary: "the certificate of the etcd member m1 expires in 19d 23h 59m 0s"
              description: "No host can take over when most members have none. Run colod cert renew, or with playbooks rotate-certificates.yml."
