---
argument_specs:
  main:
    short_description: The certificates by which colod nodes know each other
    options:
      colod_certs:
        type: str
        default: own
        choices: [own, files]
        description: With own, the controller makes the certificates. With files, it is given them.
      colod_ca_dir:
        type: path
        description: >-
          Directory of the authorities on the controller. The default is ca beside the inventory. If the inventory is a
          directory, ansible.cfg needs inventory_ignore_patterns = ^ca$.
      colod_ca_name:
        type: str
        default: colod authority
        description: Name shown in the authority's certificate.
      colod_ca_days:
        type: int
        default: 36500
        description: Validity of the authority, in days. It is extended when less than half of that is left.
      colod_cert_days:
        type: int
        default: 36500
        description: Validity of a new certificate, in days.
      colod_cert_renew_days:
        type: int
        description: A certificate that ends within that many days is replaced. The default is a twelfth of colod_cert_days.
      colod_controller_program:
        type: str
        default: colod
        description: The colod program on the controller, which checks the configuration. It must be as new as colod_deb.
      colod_cert_files:
        type: dict
        default: {}
        description: >-
          With files, each host's paths on the controller, as ca, cert and key. With etcd, add etcd_ca, etcd_cert and
          etcd_key. A member also needs member_cert and member_key.
        options:
          ca: {type: path, description: Certificate of the nodes' authority.}
          cert: {type: path, description: The host's certificate as a node.}
          key: {type: path, description: Its key.}
          etcd_ca: {type: path, description: Certificate of etcd's authority.}
          etcd_cert: {type: path, description: The node's certificate as a client of etcd.}
          etcd_key: {type: path, description: Its key.}
          member_cert: {type: path, description: The host's certificate as a member of etcd.}
          member_key: {type: path, description: Its key.}
