---
argument_specs:
  main:
    short_description: A host that runs colod
    options:
      colod_deb:
        type: path
        required: true
        description: Path, on the controller, of colod's Debian package.
      colod_address:
        type: str
        required: true
        description: IP address of this host on which the other nodes reach it.
      colod_arbiter:
        type: dict
        description: Where the record of who speaks is kept, as arbiter in colod.yaml; the members of colod_arbiter_members by default.
      colod_arbiter_shared:
        type: bool
        default: false
        description: A confirmation that the directory of a file arbiter is one and the same on all nodes, with working locks.
      colod_pairs:
        type: list
        elements: dict
        required: true
        description: Pairs, as in colod.yaml, but nodes is a list of colod_node names. A host gets the pairs that name it.
      colod_node:
        type: str
        description: Name of this node, which stands in its certificate; the inventory name by default.
      colod_port:
        type: int
        default: 7420
        description: TCP and UDP port on which the other nodes reach this one.
      colod_paths:
        type: list
        elements: str
        default: []
        description: Addresses of this host on further networks, each with a port, in the same order on all nodes.
      colod_domain:
        type: str
        default: ""
        description: Failure domain of this host.
      colod_spare:
        type: dict
        default: {}
        description: Lets this host run the secondary of pairs that do not name it, as spare in colod.yaml.
      colod_notify:
        type: dict
        default: {}
        description: Who gets messages about the guests, as notify in colod.yaml.
      colod_settings:
        type: dict
        default: {}
        description: Further keys of colod.yaml, such as log and heartbeat.
      colod_images:
        type: list
        elements: dict
        default: []
        description: Guest files to copy from the controller, src and dest each.
      colod_packages:
        type: list
        elements: str
        default: [qemu-system-x86, qemu-utils, libjemalloc2]
        description: Debian packages that the guests need.
      colod_unit_overrides:
        type: str
        default: ""
        description: Content of a systemd drop-in, for guests whose disks lie elsewhere.
      colod_protect_timeout:
        type: int
        default: 600
        description: Seconds that a pair may take until it is protected. A copy that is under way may take longer.
      colod_copy_timeout:
        type: int
        default: 14400
        description: Further seconds for a VM that is still being copied.
      colod_bridges:
        type: list
        elements: dict
        default: []
        description: Bridges to make on the host, name and ports each.
      colod_sysctls:
        type: dict
        default: {net.ipv4.tcp_slow_start_after_idle: 0}
        description: Kernel settings.
      colod_realtime_required:
        type: bool
        default: false
        description: Whether it is an error that heartbeats have no real-time priority.
      colod_trial:
        type: bool
        default: false
        description: Whether site.yml ends with a trial of the cluster by a temporary guest.
      colod_trial_guest:
        type: str
        default: ""
        description: Directory on the controller with the trial's guest, from colod trial image; otherwise the host downloads Debian packages for it.
