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
