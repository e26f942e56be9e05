---
argument_specs:
  main:
    short_description: A host that runs colod
    options:
      colod_deb:
        type: path
        required: true
        description: Path of colod's Debian package on the controller.
      colod_address:
        type: str
        required: true
        description: IP address on which the other hosts reach this one.
      colod_arbiter:
        type: dict
        description: The witness, as arbiter in colod.yaml. The default is the hosts of colod_arbiter_members.
      colod_arbiter_shared:
        type: bool
        default: false
        description: Confirms that the directory of a file witness is the same one on all hosts, with working locks.
      colod_pairs:
        type: list
        elements: dict
        required: true
        description: >-
          The VMs, as in colod.yaml, but nodes is a list of two or more host names, such as [a, b]. A host gets the VMs
          that name it.
      colod_node:
        type: str
        description: >-
          This host's name in colod and in its certificate. The default is the inventory name. Set it if you rename the
          host there.
      colod_port:
        type: int
        default: 7420
        description: TCP and UDP port on which the other hosts reach this one.
      colod_paths:
        type: list
        elements: str
        default: []
        description: This host's addresses on further networks, each with a port, in the same order on all hosts.
      colod_domain:
        type: str
        default: ""
        description: Failure domain of this host, such as its rack.
      colod_spare:
        type: dict
        default: {}
        description: With a bridge, as spare in colod.yaml, the host can run the secondary of VMs that do not name it. This needs etcd.
      colod_notify:
        type: dict
        default: {}
        description: Who gets messages about the VMs, as notify in colod.yaml. Files that it names must be on the hosts already.
      colod_settings:
        type: dict
        default: {}
        description: >-
          Further keys of colod.yaml, such as log and backup. heartbeat.timeout defaults to 1.5 s if a host's address is
          on a bond.
      colod_images:
        type: list
        elements: dict
        default: []
        description: >-
          VM files to copy from the controller, each with src and dest. A spare needs them too. A replicated disk goes
          to the VM's first host, and only while no host has it. Other disks, and files that a VM may write, are copied
          only where they are missing.
      colod_packages:
        type: list
        elements: str
        default: [qemu-system-x86, qemu-utils, libjemalloc2]
        description: >-
          Debian packages that the VMs need. A QEMU that is installed already is used, and no package is removed. Add
          ovmf for VMs with UEFI.
      colod_unit_overrides:
        type: str
        default: ""
        description: Content of a systemd drop-in, for VMs whose disks are stored elsewhere.
      colod_protect_timeout:
        type: int
        default: 600
        description: Seconds that a VM may take until it is protected. A copy that is under way may take longer.
      colod_copy_timeout:
        type: int
        default: 14400
        description: Further seconds for a VM that is still being copied. Then the play fails, and the copy continues.
      colod_bridges:
        type: list
        elements: dict
        default: []
        description: >-
          Bridges that the role makes, now and at every boot, each with name and ports. The host can no longer use those
          ports itself, and the bridge gets no address.
      colod_sysctls:
        type: dict
        default: {net.ipv4.tcp_slow_start_after_idle: 0}
        description: >-
          Kernel settings. The default lets a checkpoint run at full speed after a pause. With br_netfilter loaded, also
          set net.bridge.bridge-nf-call-iptables to 0.
      colod_realtime_required:
        type: bool
        default: false
        description: Whether the play fails if the heartbeats have no real-time priority.
      colod_trial:
        type: bool
        default: false
        description: >-
          Whether site.yml ends with colod trial on the first two hosts of the first VM, and fails on a serious problem.
          The report stays in /root of the first host.
      colod_trial_guest:
        type: str
        default: ""
        description: >-
          Directory on the controller with the trial's VM, from colod trial image. Without it, the host downloads Debian
          packages.
