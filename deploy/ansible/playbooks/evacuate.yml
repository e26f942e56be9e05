---
# Empties colod_host, a host of the inventory, with colod host drain, and stops colod there, so that the host can be worked on.
# A VM without a third host is unprotected meanwhile: allow that with colod_unprotected=true. return.yml takes the host back.
#   ansible-playbook playbooks/evacuate.yml -e colod_host=b
#   ansible-playbook playbooks/evacuate.yml -e colod_host=b -e colod_to=c
- name: Check what is wanted
  hosts: colod_nodes
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Read colod_pairs
      ansible.builtin.include_role:
        name: node
        tasks_from: pairs.yml
    - name: Check colod_host
      ansible.builtin.assert:
        that:
          - colod_host is defined
          - colod_host in groups['colod_nodes']
        fail_msg: "colod_host must be a host of colod_nodes: {{ groups['colod_nodes'] | join(', ') }} (it is {{ colod_host | default('not set') }})"
        quiet: true
    - name: Check that --limit leaves out neither the host nor all others
      ansible.builtin.assert:
        that:
          - colod_host in ansible_play_hosts_all
          - ansible_play_hosts_all | length > 1
        fail_msg: >-
          --limit must name {{ colod_host }} and the other hosts of its VMs, because the playbook works on all of them
          (it leaves {{ ansible_play_hosts_all | join(', ') }})
        quiet: true
    - name: Check colod_to
      ansible.builtin.assert:
        that:
          - colod_to in groups['colod_nodes']
          - colod_to != colod_host
        fail_msg: "colod_to must be another host of colod_nodes than {{ colod_host }} (it is {{ colod_to }})"
        quiet: true
      when: colod_to is defined
    - name: Ask the hosts
      ansible.builtin.command:
        argv: [colod, status, --json]
      register: colod_before
      changed_when: false
      failed_when: colod_before.rc not in [0, 3] or (colod_before.rc == 3 and inventory_hostname != colod_host) # 3: it is stopped already
      check_mode: false
    - name: Find out which VMs the host has, and where they can go
      ansible.builtin.set_fact:
        colod_host_node: "{{ hostvars[colod_host].colod_node | default(colod_host) }}"
        colod_own: "{{ (colod_before.stdout | from_json).pairs if colod_before.rc == 0 else [] }}"
        colod_spares: >-
          {%- set found = [] -%}
          {%- for h in groups['colod_nodes'] if h != colod_host and hostvars[h].colod_spare | default({}) -%}
          {%- set _ = found.append(hostvars[h].colod_node | default(h)) -%}
          {%- endfor -%}
          {{ found }}

- name: Drain the host
  hosts: "{{ colod_host | default('none') }}"
  gather_facts: false
  any_errors_fatal: true
  vars:
    colod_here: "{{ colod_own | rejectattr('role', 'equalto', 'none') | list }}"
  tasks:
    - name: Find the VMs that have no third host
      ansible.builtin.set_fact:
        colod_left_alone: >-
          {%- set found = [] -%}
          {%- for vm in colod_own -%}
          {%- set listed = (colod_read | selectattr('name', 'equalto', vm.pair) | list + [{'nodes': []}]) | first -%}
          {%- if listed.nodes | union(colod_spares + [vm.speaker, vm.standby]) | difference([colod_host_node, '']) | length < 2 -%}
          {%- set _ = found.append(vm.pair) -%}
          {%- endif -%}
          {%- endfor -%}
          {{ found }}
    - name: Check colod_unprotected
      ansible.builtin.assert:
        that: item not in colod_left_alone or colod_unprotected | default(false) | bool
        fail_msg: >-
          {{ item }} has no third host: colod_unprotected must be true to confirm that it may be unprotected while {{ colod_host }} is down
        quiet: true
      loop: "{{ colod_here | map(attribute='pair') | list }}"
    - name: Move its VMs away, and end its secondaries
      ansible.builtin.command:
        argv: [colod, host, drain]
      when: colod_before.rc == 0
      changed_when: true
    - name: Stop colod, also at a reboot
      ansible.builtin.systemd:
        name: colod.service
        state: stopped
        enabled: false

- name: Wait for protection
  hosts: "colod_nodes:!{{ colod_host | default('none') }}"
  gather_facts: false
  any_errors_fatal: true
  vars:
    colod_awaited: "{{ hostvars[colod_host].colod_own | rejectattr('role', 'equalto', 'none') | map(attribute='pair')
      | difference(hostvars[colod_host].colod_left_alone) }}"
  tasks:
    - name: Move the secondaries to colod_to
      ansible.builtin.command:
        argv: [colod, migrate, "{{ item }}", --to, "{{ hostvars[colod_to].colod_node | default(colod_to) }}", --role, secondary]
      # A host that had a copy of the VM before the drain runs it now.
      loop: "{{ colod_own | rejectattr('role', 'equalto', 'none') | map(attribute='pair') | intersect(colod_awaited) }}"
      when: colod_to is defined and colod_to != inventory_hostname
      changed_when: true
      timeout: "{{ colod_protect_timeout | default(600) | int + colod_copy_timeout | default(14400) | int }}"
    - name: Wait until the VMs that have a third host are protected
      ansible.builtin.import_role:
        name: node
        tasks_from: await.yml
      when: not ansible_check_mode
