---
argument_specs:
  main:
    short_description: A member of the etcd that keeps who speaks
    options:
      colod_etcd_name:
        type: str
        description: Name of the member; the inventory name by default.
      colod_etcd_address:
        type: str
        required: true
        description: IP address on which nodes and other members reach it; colod_address by default.
      colod_etcd_client_port:
        type: int
        default: 2379
        description: TCP port for nodes.
      colod_etcd_peer_port:
        type: int
        default: 2380
        description: TCP port for other members.
      colod_etcd_heartbeat_ms:
        type: int
        default: 100
        description: Interval of the leader's heartbeats, in milliseconds.
      colod_etcd_election_ms:
        type: int
        default: 1000
        description: Silence after which another leader is elected, in milliseconds.
      colod_etcd_settings:
        type: dict
        default: {}
        description: Further keys of etcd's configuration file.
      colod_witness_program:
        type: str
        default: ""
        description: Path of colod-witness on the controller, to use it in place of Debian's etcd.
      colod_witness_hosts:
        type: str
        description: Name of the hosts in colod-witness status; by default the first host at the first run.
