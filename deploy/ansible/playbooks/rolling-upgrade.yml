---
# Brings a new package (colod_deb) to hosts whose VMs are all protected. VMs continue.
- name: Refuse to begin while a VM is not protected
  hosts: colod_nodes
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Ask the hosts
      ansible.builtin.command:
        argv: [colod, status, --json]
      register: colod_before
      changed_when: false
      check_mode: false
    - name: Check that all VMs are protected
      ansible.builtin.assert:
        # A third host is ready while the record names two others.
        that: >-
          item.state in ['protected', 'checkpointing'] or
          (item.state == 'standby' and item.speaker not in ['', item.node] and item.standby not in ['', item.node])
        fail_msg: "{{ inventory_hostname }}: VM {{ item.pair }} is {{ item.state }} ({{ item.reason }}); fix that first"
        quiet: true
      loop: "{{ (colod_before.stdout | from_json).pairs }}"
      loop_control:
        label: "{{ item.pair }}"

- name: Install and restart
  ansible.builtin.import_playbook: site.yml
