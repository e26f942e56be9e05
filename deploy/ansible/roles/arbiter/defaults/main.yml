---
# Explained in README.md of this role. Required, without a default: colod_address or colod_etcd_address.
colod_etcd_name: "{{ inventory_hostname }}"
colod_etcd_address: "{{ colod_address }}"
colod_etcd_client_port: 2379
colod_etcd_peer_port: 2380
colod_etcd_heartbeat_ms: 100
colod_etcd_election_ms: 1000
colod_etcd_settings: {}
colod_witness_program: ""
colod_witness_hosts: "{{ colod_witness_group | default('', true) or (groups['colod_nodes'] | default(['hosts'], true))[0] }}"
