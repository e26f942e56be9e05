---
# Of Debian's etcd: colod-witness restarts when it is set up.
# Certificate and key of a member are read at each connection; its authority and the rest at its start.
- name: See whether the member is older than its program or its configuration
  ansible.builtin.command:
    cmd: >-
      find /usr/bin/etcd /etc/colod-etcd/etcd.yaml /etc/colod-etcd/ca.pem /etc/systemd/system/colod-etcd.service -newercm /run/colod-etcd/started
  register: colod_etcd_stale
  changed_when: false
  when: colod_witness_program | length == 0
  failed_when: false # a path that does not exist is no change

- name: Restart the member
  ansible.builtin.systemd:
    name: colod-etcd.service
    state: restarted
    daemon_reload: true
  when: colod_etcd_stale.stdout_lines | default([]) | length > 0

- name: Wait until it is healthy
  ansible.builtin.include_tasks: await.yml
  when: colod_witness_program | length == 0
