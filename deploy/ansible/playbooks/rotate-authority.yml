---
# Replaces the authorities of hosts and etcd, with all certificates, in three steps; connections continue. When it was
# interrupted, run it again: it goes on where it was.
- name: Leave a site of colod setup alone
  ansible.builtin.import_playbook: origin.yml

- name: Make the next authorities
  hosts: colod_nodes:colod_arbiter_members
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Make them
      ansible.builtin.import_role:
        name: certs
        tasks_from: next.yml

- name: Trust both
  ansible.builtin.import_playbook: bring-certificates.yml

- name: Let the next authorities sign
  hosts: colod_nodes:colod_arbiter_members
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Record that on the controller
      ansible.builtin.import_role:
        name: certs
        tasks_from: issuing.yml

- name: Bring their certificates
  ansible.builtin.import_playbook: bring-certificates.yml

- name: Retire the old authorities
  hosts: colod_nodes:colod_arbiter_members
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Retire them on the controller
      ansible.builtin.import_role:
        name: certs
        tasks_from: retire.yml

- name: Trust the new ones alone
  ansible.builtin.import_playbook: bring-certificates.yml
