---
# Makes colod_to the primary of colod_pair; connections continue.
#   ansible-playbook playbooks/switchover.yml -e colod_pair=guest1 -e colod_to=b
- name: Change the primary
  hosts: colod_nodes
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check colod_pair and colod_to
      ansible.builtin.assert:
        that:
          - colod_pair is defined
          - colod_to is defined
        fail_msg: colod_pair must be the VM's name, and colod_to the host that is to become the primary
        quiet: true
    - name: See which host is the primary
      ansible.builtin.command:
        argv: [colod, status, "{{ colod_pair }}", --json]
      register: colod_before
      changed_when: false
      failed_when: false # a spare may not know the VM
      check_mode: false
    - name: Let the other host take over
      ansible.builtin.command:
        argv: [colod, migrate, "{{ colod_pair }}", --to, "{{ colod_to }}", --role, primary]
      when:
        - colod_before.rc == 0
        - (colod_before.stdout | from_json).pairs[0].role == 'speaker'
        - (colod_before.stdout | from_json).node != colod_to
      changed_when: true
      timeout: "{{ colod_protect_timeout | default(600) | int + colod_copy_timeout | default(14400) | int }}"
    - name: Wait for protection
      ansible.builtin.import_role:
        name: node
        tasks_from: await.yml
      when: not ansible_check_mode
    - name: Check that it is known
      ansible.builtin.assert:
        that: ansible_play_hosts | map('extract', hostvars, 'colod_before') | selectattr('rc', 'equalto', 0) | list | length > 0
        fail_msg: "colod_pair must be a VM that runs on one of these hosts; {{ colod_pair }} does not"
        quiet: true
    - name: Check that it is the primary
      ansible.builtin.assert:
        that: ((colod_status.stdout | from_json).pairs | selectattr('pair', 'equalto', colod_pair) | first).speaker == colod_to
        fail_msg: "{{ colod_to }} is not the primary; is it a host of {{ colod_pair }}?"
        quiet: true
      when:
        - not ansible_check_mode
        - colod_before.rc == 0
