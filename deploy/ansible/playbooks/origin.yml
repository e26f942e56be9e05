---
# Stops the playbooks that would replace what colod setup has made.
- name: Check who has made the site
  hosts: colod_nodes:colod_arbiter_members
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: See whether colod setup has written the configuration
      ansible.builtin.command:
        argv: [grep, -c, -e, "^tls: {ca: ca.pem, cert: node.pem, key: node.key}$", -e, "^spare: {bridge: ", /etc/colod/colod.yaml]
      register: colod_by_setup
      changed_when: false
      failed_when: false # it may not exist
      check_mode: false
    - name: Leave a site of colod setup alone
      ansible.builtin.assert:
        that: colod_by_setup.stdout != '2'
        fail_msg: >-
          colod setup has made {{ inventory_hostname }}, and this playbook would replace its VMs, certificates and witness. Nothing was changed.
          Use colod's commands for this site. If the inventory describes it completely, move /etc/colod/colod.yaml away on each host first
        quiet: true
