---
# Brings trust and certificates to all hosts, as they are on the controller; a part of rotate-authority.yml.
- name: Bring them to members
  hosts: colod_arbiter_members
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  tasks:
    - name: Bring them
      ansible.builtin.import_role:
        name: arbiter
        tasks_from: configure.yml
    - name: Restart, if the authority is another
      ansible.builtin.import_role:
        name: arbiter
        tasks_from: restart.yml

- name: Bring them to hosts
  hosts: colod_nodes
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  tasks:
    - name: Bring them
      ansible.builtin.import_role:
        name: node
        tasks_from: certs.yml
