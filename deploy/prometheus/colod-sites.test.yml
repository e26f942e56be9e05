# promtool test rules colod-sites.test.yml
# Labels that an operator adds tell pairs of the same name apart, and stay on the alerts.
rule_files: [colod.rules.yml]
evaluation_interval: 10s
tests:
  # two sites, each with a pair web1: all is well at both
  - interval: 10s
    input_series:
      - {series: 'up{job="colod", instance="a1", site="berlin"}', values: "1x60"}
      - {series: 'up{job="colod", instance="b1", site="berlin"}', values: "1x60"}
      - {series: 'up{job="colod", instance="a2", site="paris"}', values: "1x60"}
      - {series: 'up{job="colod", instance="b2", site="paris"}', values: "1x60"}
      - {series: 'colod_pair_speaker{pair="web1", instance="a1", site="berlin"}', values: "1x60"}
      - {series: 'colod_pair_speaker{pair="web1", instance="b1", site="berlin"}', values: "0x60"}
      - {series: 'colod_pair_speaker{pair="web1", instance="a2", site="paris"}', values: "1x60"}
      - {series: 'colod_pair_speaker{pair="web1", instance="b2", site="paris"}', values: "0x60"}
      - {series: 'colod_pair_protected{pair="web1", instance="a1", site="berlin"}', values: "1x60"}
      - {series: 'colod_pair_protected{pair="web1", instance="a2", site="paris"}', values: "1x60"}
    alert_rule_test:
      - {eval_time: 5m, alertname: ColodTwoSpeakers}
  # the guest of Paris is silent and unprotected
  - interval: 10s
    input_series:
      - {series: 'up{job="colod", instance="a1", site="berlin"}', values: "1x90"}
      - {series: 'up{job="colod", instance="a2", site="paris"}', values: "1x90"}
      - {series: 'up{job="colod", instance="b2", site="paris"}', values: "1x90"}
      - {series: 'colod_pair_speaker{pair="web1", instance="a1", site="berlin"}', values: "1x90"}
      - {series: 'colod_pair_speaker{pair="web1", instance="a2", site="paris"}', values: "0x90"}
      - {series: 'colod_pair_speaker{pair="web1", instance="b2", site="paris"}', values: "0x90"}
      - {series: 'colod_pair_state{pair="web1", instance="a2", site="paris", state="idle"}', values: "1x90"}
      - {series: 'colod_pair_state{pair="web1", instance="b2", site="paris", state="idle"}', values: "1x90"}
      - {series: 'colod_pair_protected{pair="web1", instance="a1", site="berlin"}', values: "1x90"}
      - {series: 'colod_pair_protected{pair="web1", instance="a2", site="paris"}', values: "0x90"}
      - {series: 'colod_pair_protected{pair="web1", instance="b2", site="paris"}', values: "0x90"}
    alert_rule_test:
      - eval_time: 5m
        alertname: ColodNobodySpeaks
        exp_alerts: &paris
          - exp_labels: {severity: critical, pair: web1, site: paris}
            exp_annotations:
              summary: "web1 does not serve clients"
              description: "No host is the primary. If no host of the VM can be scraped, check the hosts. Otherwise colod status shows why. The witness may be unreachable."
  # the hosts have the same names at both sites, and Paris is off
  - interval: 10s
    input_series:
      - {series: 'up{job="colod", instance="pve1", site="berlin"}', values: "1x60"}
      - {series: 'up{job="colod", instance="pve1", site="paris"}', values: "1x5 0x54"}
      - {series: 'colod_pair_speaker{job="colod", pair="web1", instance="pve1", site="berlin"}', values: "1x60"}
      - {series: 'colod_pair_speaker{job="colod", pair="web1", instance="pve1", site="paris"}', values: "1x5 stale"}
    alert_rule_test:
      - {eval_time: 7m, alertname: ColodNobodySpeaks, exp_alerts: *paris}
  # a label with the host's name does not split a pair
  - interval: 10s
    input_series:
      - {series: 'colod_pair_speaker{job="colod", pair="web1", instance="a1", host="a"}', values: "1x20"}
      - {series: 'colod_pair_speaker{job="colod", pair="web1", instance="b1", host="b"}', values: "0x20"}
    alert_rule_test:
      - {eval_time: 2m, alertname: ColodNobodySpeaks}
