---
# Brings a VM that was added to colod_pairs into service; other VMs stay protected.
#   ansible-playbook playbooks/add-pair.yml -e colod_pair=guest2
- name: Check the new VM
  hosts: colod_nodes
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Read colod_pairs
      ansible.builtin.include_role:
        name: node
        tasks_from: pairs.yml
    - name: Check colod_pair
      ansible.builtin.assert:
        that:
          - colod_pair is defined
          - colod_pair | string in colod_read | map(attribute='name')
        fail_msg: >-
          colod_pair must be the name of a VM in colod_pairs of the inventory (it is {{ colod_pair | default('not set') }};
          there are {{ colod_pairs | map(attribute='name') | join(', ') }}); describe the new VM there first
        quiet: true
    - name: Check that tap and MAC address are its own
      ansible.builtin.assert:
        that:
          - colod_cards | map(attribute='tap') | unique | length == colod_cards | length
          - colod_cards | map(attribute='mac') | map('lower') | unique | length == colod_cards | length
        fail_msg: "colod_pairs: each VM must have a network.tap and a network.mac of its own (with several network cards: each item of networks)"
        quiet: true
      vars:
        colod_cards: "{{ colod_read | selectattr('networks', 'defined') | map(attribute='networks') | flatten
          + colod_read | selectattr('network', 'defined') | map(attribute='network') | list }}"

- name: Install and apply
  ansible.builtin.import_playbook: site.yml

- name: Check that it is protected
  hosts: colod_nodes
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Ask for the VM
      ansible.builtin.command:
        argv: [colod, status, "{{ colod_pair }}", --json]
      register: colod_new
      changed_when: false
      when:
        - not ansible_check_mode
        - colod_node | default(inventory_hostname) in (colod_read | selectattr('name', 'equalto', colod_pair | string) | first).nodes
    - name: Check that one host is the primary and another the secondary
      ansible.builtin.assert:
        that: colod_roles | sort == ['secondary', 'speaker']
        fail_msg: "{{ colod_pair }} is not protected: its hosts are {{ colod_roles | join(', ') }}"
        quiet: true
      vars:
        colod_roles: "{{ ansible_play_hosts | map('extract', hostvars, 'colod_new') | select('defined') | rejectattr('skipped', 'defined')
          | map(attribute='stdout') | map('from_json') | map(attribute='pairs') | map('first') | map(attribute='role') | reject('equalto', 'none') | list }}"
      when: not ansible_check_mode
      run_once: true
