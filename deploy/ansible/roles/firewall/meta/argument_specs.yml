---
argument_specs:
  main:
    short_description: Lets only nodes reach colod's ports
    options:
      colod_firewall:
        type: bool
        default: false
        description: Whether the host has the rules. With false, they are removed.
      colod_firewall_api_port:
        type: int
        default: 7443
        description: Port of api.listen in colod_settings, if there is one.
      colod_firewall_api_from:
        type: list
        elements: str
        default: []
        description: Addresses and networks that may reach the API, besides the hosts.
      colod_firewall_nodes_from:
        type: list
        elements: str
        default: []
        description: Addresses of hosts that are not in the inventory.
