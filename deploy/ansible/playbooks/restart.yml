---
# Reloads the daemons that are older than their configuration. Restarts them if that is not enough, or if their program is new.
# One host at a time, those without a primary first, with a wait for protection in between.
- name: See which hosts are primary
  hosts: colod_nodes
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Ask the hosts
      when: not ansible_check_mode
      block:
        - name: See which VMs there are
          ansible.builtin.command:
            argv: [colod, status, --json]
          register: colod_seen
          changed_when: false
        # A VM that one host has and the others have not yet, after a run that was interrupted, is protected at the end.
        - name: Wait for protection of the VMs that several hosts have
          ansible.builtin.import_role:
            name: node
            tasks_from: await.yml
          vars:
            colod_awaited: "{{ ansible_play_hosts | map('extract', hostvars, 'colod_seen') | map(attribute='stdout') | map('from_json')
              | map(attribute='pairs') | flatten | groupby('pair') | selectattr('1.1', 'defined') | map('first') | list }}"
        - name: Sort the hosts
          ansible.builtin.group_by:
            key: "colod_{{ ('speaker' in colod_roles) | ternary('speaking', 'silent') }}"
          vars:
            colod_roles: "{{ (colod_status.stdout | from_json).pairs | map(attribute='role') }}"
          changed_when: false

- name: Restart hosts without a primary
  hosts: colod_silent
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  tasks:
    - name: Restart
      ansible.builtin.import_role:
        name: node
        tasks_from: restart.yml

- name: Restart hosts with a primary
  hosts: colod_speaking
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  tasks:
    - name: Restart
      ansible.builtin.import_role:
        name: node
        tasks_from: restart.yml

- name: See that all is protected
  hosts: colod_nodes
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Wait for protection
      ansible.builtin.import_role:
        name: node
        tasks_from: await.yml
      when: not ansible_check_mode
    - name: Name VMs that are shut down
      ansible.builtin.debug:
        msg: "{{ item }} is shut down; colod start {{ item }} starts it, on the host that ran it last"
      loop: "{{ (colod_status.stdout | default('{\"pairs\": []}') | from_json).pairs | selectattr('state', 'equalto', 'stopped') | map(attribute='pair') }}"
    - name: Name VMs that are unprotected
      ansible.builtin.debug:
        msg: >-
          {{ item }} is unprotected, because {{ colod_lost | join(', ') }} cannot be reached. When the host is back, run site.yml without --limit,
          because it has its old configuration
      loop: "{{ colod_alone | default([]) }}"
