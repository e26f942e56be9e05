---
argument_specs:
  main:
    short_description: The certificates by which colod nodes know each other
    options:
      colod_certs:
        type: str
        default: own
        choices: [own, files]
        description: Whether the controller makes the certificates, or is given them.
      colod_ca_dir:
        type: path
        description: Directory of the authority on the controller; ca beside the inventory by default.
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
        description: The colod program on the controller.
      colod_cert_files:
        type: dict
        default: {}
        description: With files, the paths on the controller.
        options:
          ca: {type: path, description: Certificate of the nodes' authority.}
          cert: {type: path, description: The host's certificate as a node.}
          key: {type: path, description: Its key.}
          etcd_ca: {type: path, description: Certificate of etcd's authority.}
          etcd_cert: {type: path, description: The node's certificate as a client of etcd.}
          etcd_key: {type: path, description: Its key.}
          member_cert: {type: path, description: The host's certificate as a member of etcd.}
          member_key: {type: path, description: Its key.}
