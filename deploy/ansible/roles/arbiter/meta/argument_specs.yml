---
argument_specs:
  main:
    short_description: A member of the etcd that keeps who speaks
    options:
      colod_etcd_name:
        type: str
        description: Name of the member. The default is the inventory name.
      colod_etcd_address:
        type: str
        required: true
        description: IP address on which hosts and other members reach it. The default is colod_address.
      colod_etcd_client_port:
        type: int
        default: 2379
        description: TCP port for hosts.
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
        description: Silence after which another leader is elected, in milliseconds. On slow disks, raise both times.
      colod_etcd_settings:
        type: dict
        default: {}
        description: Further keys of etcd's configuration file.
      colod_witness_program:
        type: str
        default: ""
        description: >-
          Path of colod-witness on the controller, to use it in place of Debian's etcd. The peer port, times and
          settings of etcd are then not used.
      colod_witness_hosts:
        type: str
        description: Name of these hosts in colod-witness status. The default is the first host at the first run.
