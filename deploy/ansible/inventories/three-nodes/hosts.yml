---
# Two VMs on two hosts, a third that takes the secondaries when one is lost, and etcd on all three.
# The README.md of each role explains its variables.
all:
  children:
    colod_arbiter_members:
      hosts: {a: {}, b: {}, c: {}}
    colod_nodes:
      hosts:
        a:
          ansible_host: 198.51.100.1
          colod_address: 198.51.100.1
        b:
          ansible_host: 198.51.100.2
          colod_address: 198.51.100.2
        c:
          ansible_host: 198.51.100.3
          colod_address: 198.51.100.3
          colod_spare: {bridge: br0}
  vars:
    ansible_user: root
    colod_deb: /root/colod_0.4.0_amd64.deb
    colod_ca_dir: /root/colod-ca
    colod_firewall: true
    colod_bridges: # made on each host; without this, br0 has to be there
      - {name: br0, ports: [lan0]}
    colod_pairs:
      - name: guest1
        nodes: [a, b] # the first runs the VM at the start
        network: {bridge: br0, tap: vm0, mac: "52:54:00:12:34:56"}
        vm:
          memory: 1G
        disks:
          - {path: /var/lib/colod-images/guest1.qcow2, format: qcow2, size: 20G}
      - name: guest2
        nodes: [b, a]
        network: {bridge: br0, tap: vm1, mac: "52:54:00:12:34:57"}
        vm:
          memory: 1G
        disks:
          - {path: /var/lib/colod-images/guest2.qcow2, format: qcow2, size: 20G}
    colod_images: # from the controller. A disk gets its first image once, and no later run touches it
      - {src: /root/guest1.qcow2, dest: /var/lib/colod-images/guest1.qcow2}
      - {src: /root/guest2.qcow2, dest: /var/lib/colod-images/guest2.qcow2}
