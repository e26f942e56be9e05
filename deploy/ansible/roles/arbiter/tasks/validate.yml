---
- name: Check that the host is one that this role is made for
  ansible.builtin.assert:
    that:
      - ansible_facts.os_family == 'Debian' or colod_witness_program | length > 0
      - ansible_facts.service_mgr == 'systemd'
    fail_msg: "{{ inventory_hostname }} must be Debian with systemd"
    quiet: true

- name: Find the group of these hosts on the witness
  ansible.builtin.import_tasks: group.yml

- name: Check colod_witness_program and colod_witness_hosts
  ansible.builtin.assert:
    that:
      - colod_witness_program is file
      - groups['colod_arbiter_members'] | length == 1
      - colod_witness_hosts is match('^[A-Za-z0-9][A-Za-z0-9.-]*$')
    fail_msg: >-
      colod_witness_program must be colod-witness on the controller, for the processor of {{ inventory_hostname }} (it is
      {{ colod_witness_program }}), and the group colod_arbiter_members have that one host;
      colod_witness_hosts must be a host name (it is {{ colod_witness_hosts }})
    quiet: true
  when: colod_witness_program | length > 0

# A new etcd has no records, and no host could take over.
- name: See whether the other program keeps the records
  ansible.builtin.stat:
    path: "{{ (colod_witness_program | length > 0) | ternary('/var/lib/colod-etcd/data', '/etc/colod-witness/' ~ colod_witness_hosts) }}"
  register: colod_etcd_other

- name: Check that it stays the same one
  ansible.builtin.assert:
    that: not colod_etcd_other.stat.exists
    fail_msg: >-
      {{ inventory_hostname }} keeps the records with {{ (colod_witness_program | length > 0) | ternary("Debian's etcd: remove", 'colod-witness: set') }}
      colod_witness_program again. To change the program, run uninstall.yml first, or use another host
    quiet: true

- name: Check the group colod_arbiter_members
  ansible.builtin.assert:
    that: groups['colod_arbiter_members'] | length in [1, 3, 5]
    fail_msg: >-
      the group colod_arbiter_members must have one, three or five hosts (it has {{ groups['colod_arbiter_members'] | length }}):
      of an even number more have to be well, and no more may be lost
    quiet: true

- name: Check colod_etcd_address, colod_etcd_client_port and colod_etcd_peer_port
  ansible.builtin.assert:
    that:
      - colod_etcd_address is match('^[0-9a-fA-F.:]+$')
      - colod_etcd_address in ansible_facts.all_ipv4_addresses + ansible_facts.all_ipv6_addresses
      - colod_etcd_client_port | int > 0
      - colod_etcd_client_port | int < 65536
      - colod_etcd_peer_port | int > 0
      - colod_etcd_peer_port | int < 65536
      - colod_etcd_client_port | int != colod_etcd_peer_port | int
    fail_msg: >-
      {{ inventory_hostname }}: colod_etcd_address (or colod_address) must be an address of this host (it is {{ colod_etcd_address }}), colod_etcd_client_port
      and colod_etcd_peer_port two ports (they are {{ colod_etcd_client_port }} and {{ colod_etcd_peer_port }})
    quiet: true

- name: Check colod_etcd_name
  ansible.builtin.assert:
    that:
      - colod_etcd_name is match('^[A-Za-z0-9][A-Za-z0-9.-]*$')
      - groups['colod_arbiter_members'] | map('extract', hostvars, 'colod_etcd_name') | select('defined') | select('equalto', colod_etcd_name) | length <= 1
    fail_msg: "{{ inventory_hostname }}: colod_etcd_name must be a host name that no other member has (it is {{ colod_etcd_name }})"
    quiet: true

- name: Check colod_etcd_heartbeat_ms and colod_etcd_election_ms
  ansible.builtin.assert:
    that:
      - colod_etcd_heartbeat_ms | int > 0
      - colod_etcd_election_ms | int >= 5 * colod_etcd_heartbeat_ms | int
      - colod_etcd_election_ms | int <= 50000
    fail_msg: >-
      colod_etcd_election_ms must be at least five times colod_etcd_heartbeat_ms and at most 50000
      (they are {{ colod_etcd_election_ms }} and {{ colod_etcd_heartbeat_ms }})
    quiet: true
