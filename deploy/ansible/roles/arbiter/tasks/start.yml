---
- name: Start etcd, now and at every boot
  ansible.builtin.systemd:
    name: colod-etcd.service
    state: started
    enabled: true
    daemon_reload: true
  when: not ansible_check_mode

- name: Wait until it is healthy
  ansible.builtin.import_tasks: await.yml
  when: not ansible_check_mode
