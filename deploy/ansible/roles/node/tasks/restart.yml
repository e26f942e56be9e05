---
- name: See what is newer than the daemon
  ansible.builtin.import_tasks: stale.yml

- name: See which VMs it has
  ansible.builtin.command:
    argv: [colod, status, --json]
  register: colod_before
  changed_when: false
  failed_when: false # it may not run

- name: Reload colod, if that is enough
  ansible.builtin.import_tasks: reload.yml

- name: Restart colod; its VMs keep running
  ansible.builtin.systemd:
    name: colod.service
    state: restarted
    daemon_reload: true
  when: colod_restart_due | bool

# A VM that is new in its configuration is protected when the other host has it, too.
- name: Wait for protection of the VMs that it had before
  ansible.builtin.import_tasks: await.yml
  vars:
    colod_awaited: "{{ ((colod_before.rc == 0) | ternary(colod_before.stdout, '{\"pairs\": []}') | from_json).pairs | map(attribute='pair') }}"
