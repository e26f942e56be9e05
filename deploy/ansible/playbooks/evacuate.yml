---
# Moves every speaker and every secondary away from colod_host, a host of the inventory, and stops colod there, so that the host can be
# worked on. A pair for which no third node is there is unprotected meanwhile and in maintenance: it has to be allowed
# with colod_unprotected=true. return.yml takes the host back.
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
        colod_wanted: "{{ [hostvars[colod_to].colod_node | default(colod_to)] if colod_to is defined else [] }}"

- name: Check that VMs stay protected
  hosts: "{{ colod_host | default('none') }}"
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check colod_unprotected
      ansible.builtin.assert:
        that: colod_thirds | length > 0 or colod_unprotected | default(false) | bool
        fail_msg: >-
          {{ item.pair }} has no third host: colod_unprotected must be true to confirm that it may be unprotected while {{ colod_host }} is down
        quiet: true
      vars:
        colod_listed: "{{ (colod_read | selectattr('name', 'equalto', item.pair) | list + [{'nodes': []}]) | first }}"
        colod_others: "{{ colod_listed.nodes | union(colod_spares) | difference([colod_host_node, item.speaker, item.standby]) }}"
        colod_thirds: "{{ colod_others }}"
      loop: "{{ colod_own | rejectattr('role', 'equalto', 'none') }}"
      loop_control:
        label: "{{ item.pair }}"

    - name: Move VMs to their other host
      ansible.builtin.command:
        argv: [colod, switchover, "{{ item.pair }}"]
      loop: "{{ colod_own | selectattr('role', 'equalto', 'speaker') }}"
      loop_control:
        label: "{{ item.pair }}"
      changed_when: true

- name: Move secondaries away
  hosts: colod_nodes
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Ask for the new roles
      ansible.builtin.command:
        argv: [colod, status, --json]
      register: colod_now
      changed_when: false
      failed_when: colod_now.rc not in [0, 3] or (colod_now.rc == 3 and inventory_hostname != colod_host)
      check_mode: false

    - name: Move each secondary from this host to a third one
      ansible.builtin.command:
        argv: [colod, migrate, "{{ item.pair }}", --to, "{{ colod_to_node }}", --role, secondary]
      vars:
        colod_listed: "{{ (colod_read | selectattr('name', 'equalto', item.pair) | list + [{'nodes': []}]) | first }}"
        colod_thirds: "{{ colod_wanted | union(colod_listed.nodes | union(colod_spares)) }}"
        colod_to_node: "{{ colod_thirds | difference([colod_host_node, item.speaker]) | first | default('') }}"
      loop: "{{ ((colod_now.stdout | from_json).pairs if colod_now.rc == 0 else [])
        | selectattr('role', 'equalto', 'speaker') | selectattr('standby', 'equalto', colod_host_node) }}"
      loop_control:
        label: "{{ item.pair }}"
      when: colod_to_node | length > 0
      changed_when: true

    # What is left has no third node. The secondary ends with the host's daemon; nothing tries to protect the pair again until it is back.
    - name: Begin maintenance of VMs without a third host
      ansible.builtin.command:
        argv: [colod, maintenance, "on", "{{ item.pair }}", --reason, "{{ colod_host }} is evacuated"]
      vars:
        colod_listed: "{{ (colod_read | selectattr('name', 'equalto', item.pair) | list + [{'nodes': []}]) | first }}"
        colod_thirds: "{{ colod_listed.nodes | union(colod_spares) | difference([colod_host_node, item.speaker]) }}"
      loop: "{{ ((colod_now.stdout | from_json).pairs if colod_now.rc == 0 else [])
        | selectattr('role', 'equalto', 'speaker') | rejectattr('maintenance', 'defined') }}"
      loop_control:
        label: "{{ item.pair }}"
      # Just after a switchover there is no standby yet; it would become the host again.
      when: colod_thirds | length == 0 and colod_host_node in colod_listed.nodes | union([item.standby])
      changed_when: true

- name: Stop colod on the host
  hosts: "{{ colod_host | default('none') }}"
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Make sure that no primary is left here
      ansible.builtin.command:
        argv: [colod, status, --json]
      register: colod_left
      changed_when: false
      failed_when: >-
        colod_left.rc not in [0, 3] or
        (colod_left.rc == 0 and (colod_left.stdout | from_json).pairs | selectattr('role', 'equalto', 'speaker') | list | length > 0)
      when: not ansible_check_mode
    - name: Stop the daemon, and secondaries that have no other place, with it
      ansible.builtin.command:
        argv: [colod, stop, --with-guests]
      register: colod_stopped
      changed_when: colod_stopped.rc == 0
      failed_when: colod_stopped.rc not in [0, 3] # 3: it is stopped already
      when: not ansible_check_mode
    - name: Leave it stopped at a reboot
      ansible.builtin.systemd:
        name: colod.service
        state: stopped
        enabled: false

- name: Wait for protection
  hosts: "colod_nodes:!{{ colod_host | default('none') }}"
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Wait until VMs that are not in maintenance are protected
      ansible.builtin.import_role:
        name: node
        tasks_from: await.yml
      when: not ansible_check_mode
