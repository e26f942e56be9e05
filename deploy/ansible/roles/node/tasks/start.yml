---
- name: Start colod, now and at every boot
  ansible.builtin.systemd:
    name: colod.service
    state: started
    enabled: true
    daemon_reload: true
  when: not ansible_check_mode

- name: Start the timer of the nightly backup, which does nothing while backup.to is empty
  ansible.builtin.systemd:
    name: colod-nightly.timer
    state: started
    enabled: true
  when: not ansible_check_mode

- name: Wait until colod answers
  ansible.builtin.command:
    argv: [colod, status, --json]
  register: colod_answer
  changed_when: false
  until: colod_answer.rc == 0
  retries: 60
  delay: 1

- name: See whether heartbeats have a real-time priority
  ansible.builtin.shell:
    # Field 41 of proc(5)'s stat is the policy: 2 is SCHED_RR. The name of a thread may hold spaces and brackets.
    cmd: |
      set -o pipefail
      for p in $(pgrep -x colod); do
        sed 's/.*) //' /proc/"$p"/task/*/stat | cut -d' ' -f39
      done
    executable: /bin/bash
  register: colod_policy
  changed_when: false
  failed_when:
    - colod_realtime_required | bool
    - "'2' not in colod_policy.stdout_lines"

- name: Warn that they have none
  ansible.builtin.debug:
    msg: >-
      {{ inventory_hostname }}: the heartbeats' process has no real-time priority, so on a busy host it may be late; the service's LimitRTPRIO
      gives it, unless a kernel with CONFIG_RT_GROUP_SCHED withholds it from services (boot with rt_group_sched=0)
  when: "'2' not in colod_policy.stdout_lines"
