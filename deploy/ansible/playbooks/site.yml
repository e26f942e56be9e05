---
# From fresh hosts to protected VMs; run again after any change of variables.
- name: Check all variables before anything is changed
  hosts: colod_nodes:colod_arbiter_members
  gather_facts: true
  any_errors_fatal: true
  tasks:
    - name: Check those of the hosts
      ansible.builtin.include_role:
        name: node
        tasks_from: validate.yml
      when: inventory_hostname in groups['colod_nodes'] | default([])
    - name: Check those of the members of etcd
      ansible.builtin.include_role:
        name: arbiter
        tasks_from: validate.yml
      when: inventory_hostname in groups['colod_arbiter_members'] | default([])
    - name: Check those of the certificates
      ansible.builtin.include_role:
        name: certs
        tasks_from: validate.yml

- name: Leave a site of colod setup alone
  ansible.builtin.import_playbook: origin.yml

- name: Let only hosts reach colod's ports
  hosts: colod_nodes:colod_arbiter_members
  gather_facts: false
  any_errors_fatal: true
  roles:
    - role: firewall

- name: Make the witness
  hosts: colod_arbiter_members
  gather_facts: false
  any_errors_fatal: true
  roles:
    - role: arbiter

- name: Bring changes of the witness into effect
  ansible.builtin.import_playbook: restart-arbiter.yml

- name: Install and configure the hosts
  hosts: colod_nodes
  gather_facts: false
  any_errors_fatal: true
  roles:
    - role: node

- name: Start what does not run
  hosts: colod_nodes
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Free the name of a removed host
      ansible.builtin.import_role:
        name: node
        tasks_from: readmit.yml
      when: not ansible_check_mode
    - name: Start colod
      ansible.builtin.import_role:
        name: node
        tasks_from: start.yml
      when: not ansible_check_mode

- name: Bring changes into effect
  ansible.builtin.import_playbook: restart.yml

- name: Try the cluster, if colod_trial is set
  hosts: colod_nodes
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Try it
      ansible.builtin.include_role:
        name: node
        tasks_from: trial.yml
      when: colod_trial | default(false) | bool
