---
# Replaces the certificates of all hosts and members of etcd now; connections continue. rotate-authority.yml replaces the authorities too.
- name: Leave a site of colod setup alone
  ansible.builtin.import_playbook: origin.yml

- name: Replace the certificates of members
  hosts: colod_arbiter_members
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  vars:
    colod_cert_renew_days: 100000
  tasks:
    - name: Check colod_certs
      ansible.builtin.assert:
        that: colod_certs | default('own') == 'own'
        fail_msg: "colod_certs must be own: with files, give new files and run site.yml"
        quiet: true
    - name: Bring them
      ansible.builtin.import_role:
        name: arbiter
        tasks_from: configure.yml

- name: Replace the certificates of hosts
  hosts: colod_nodes
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  vars:
    colod_cert_renew_days: 100000
  tasks:
    - name: Check colod_certs
      ansible.builtin.assert:
        that: colod_certs | default('own') == 'own'
        fail_msg: "colod_certs must be own: with files, give new files and run site.yml"
        quiet: true
    - name: Bring them
      ansible.builtin.import_role:
        name: node
        tasks_from: certs.yml
