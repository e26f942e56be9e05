---
- name: Check that the host is one that colod is made for
  ansible.builtin.assert:
    that:
      - ansible_facts.os_family == 'Debian'
      - ansible_facts.architecture == 'x86_64'
      - ansible_facts.service_mgr == 'systemd'
    fail_msg: "{{ inventory_hostname }} must be Debian on x86-64 with systemd"
    quiet: true

- name: Check that lists are lists
  ansible.builtin.assert:
    that:
      - colod_value is sequence
      - colod_value is not string
      - colod_value is not mapping
    fail_msg: "{{ inventory_hostname }}: {{ item }} must be a list, in brackets or with a dash before each item (it is {{ colod_kind }})"
    quiet: true
  vars:
    colod_value: "{{ lookup('ansible.builtin.vars', item, default=[]) }}"
    colod_kind: "{{ 'a mapping' if colod_value is mapping else colod_value }}" # not its content, which may hold passwords
  loop: [colod_pairs, colod_bridges, colod_paths, colod_images]

- name: Check that mappings are mappings
  ansible.builtin.assert:
    that: colod_value is mapping
    fail_msg: "{{ inventory_hostname }}: {{ item }} must be a mapping, with lines of the form key: value (it is {{ colod_kind }})"
    quiet: true
  vars:
    colod_value: "{{ lookup('ansible.builtin.vars', item, default={}) }}"
    colod_kind: "{{ colod_value if colod_value is string else 'a list' if colod_value is sequence else colod_value }}"
  loop: [colod_settings, colod_spare, colod_notify]

- name: Check colod_deb
  ansible.builtin.assert:
    that: colod_deb is defined and colod_deb is file
    fail_msg: >-
      colod_deb must be the path of colod's Debian package on the controller
      (it is {{ colod_deb | default('not set') }}); deploy/deb/build.sh makes one
    quiet: true

- name: Check colod_node
  ansible.builtin.assert:
    that:
      - colod_node is string
      - colod_node is match('^[A-Za-z0-9][A-Za-z0-9.-]*$')
      - colod_node is not match('^([0-9]+[.]){3}[0-9]+$') # no certificate has an address for a host's name
    fail_msg: >-
      {{ inventory_hostname }}: colod_node must be a host name, in quotes if it is a number, and not an address (it is {{ colod_node }});
      set it for this host, because the default is the host's name in the inventory
    quiet: true

- name: Check colod_address and colod_port
  ansible.builtin.assert:
    that:
      - colod_address is defined
      - colod_address is match('^[0-9a-fA-F.:]+$')
      - colod_port | int > 0
      - colod_port | int < 65536
    fail_msg: >-
      {{ inventory_hostname }}: colod_address must be an IP address of this host
      (it is {{ colod_address | default('not set') }}), colod_port a port (it is {{ colod_port }})
    quiet: true

- name: Check colod_arbiter
  ansible.builtin.assert:
    that:
      - colod_arbiter is defined
      - colod_arbiter is mapping
      - colod_arbiter | length == 1
    fail_msg: >-
      colod_arbiter must be one witness, as the key arbiter of colod.yaml (colod config example shows one),
      or the group colod_arbiter_members must have hosts
    quiet: true

- name: Check colod_arbiter_shared
  ansible.builtin.assert:
    that: colod_arbiter.file is not defined or colod_arbiter_shared | bool
    fail_msg: >-
      colod_arbiter.file keeps the records in a directory. If each host has its own, both hosts could become primary.
      Use etcd: remove colod_arbiter, and put a third machine into the group colod_arbiter_members
    quiet: true

- name: Read colod_pairs
  ansible.builtin.include_tasks: pairs.yml

- name: Check colod_pairs
  ansible.builtin.assert:
    that:
      - colod_pairs is defined
      - colod_pairs is sequence
      - colod_pairs is not string
      - colod_pairs | length > 0
      - colod_read | selectattr('name', 'defined') | map(attribute='name') | unique | length == colod_pairs | length
    fail_msg: colod_pairs must be a list of VMs, each with a name of its own
    quiet: true

- name: Check the hosts of colod_pairs
  ansible.builtin.assert:
    that:
      - colod_named | unique | length >= 2
      - colod_named | unique | length == colod_named | length
      - colod_named | difference(colod_known.keys()) == []
    fail_msg: >-
      colod_pairs, {{ item }}: nodes must be two or more of {{ colod_known.keys() | join(', ') }}
      (they are {{ colod_named | join(', ') | default('not set', true) }});
      if a host was renamed in the inventory, set its colod_node to the old name
    quiet: true
  vars:
    colod_named: "{{ colod_read[colod_index].nodes | default([]) }}"
  loop: "{{ colod_read | map(attribute='name') }}"
  loop_control:
    index_var: colod_index

# The hosts of a VM are configured together, unless one of them is lost. Of a lost one the inventory says what the others need.
- name: See which hosts that --limit leaves out answer
  ansible.builtin.wait_for_connection: # a host that is unreachable for others would end the play
    timeout: 1
  register: colod_asked
  delegate_to: "{{ colod_known[item] }}"
  become: false
  failed_when: false
  check_mode: false
  loop: "{{ colod_read | selectattr('nodes', 'contains', colod_node) | map(attribute='nodes') | flatten | unique | sort }}"
  when: colod_known[item] not in ansible_play_hosts_all

- name: Remember which are lost, and which VMs cannot be protected without them
  ansible.builtin.set_fact:
    colod_lost: "{{ colod_gone }}"
    colod_alone: >-
      {%- set names = [] -%}
      {%- for p in colod_read if colod_node in p.nodes and p.nodes | difference(colod_gone) | length < 2 and not colod_spares -%}
      {%- set _ = names.append(p.name) -%}
      {%- endfor -%}
      {{ names }}
  vars:
    colod_gone: "{{ colod_asked.results | selectattr('elapsed', 'defined') | selectattr('msg', 'defined') | map(attribute='item') }}"
    colod_spares: "{{ ansible_play_hosts_all | map('extract', hostvars) | selectattr('colod_spare', 'defined') | selectattr('colod_spare') | length > 0 }}"

- name: Check that --limit leaves out no host of a VM
  ansible.builtin.assert:
    that: colod_left_out | length == 0
    fail_msg: >-
      --limit leaves out {{ colod_left_out | join(', ') }} of pair {{ item }}: the hosts of a VM are configured together, so run the playbook
      without --limit, or name all of its hosts there that can be reached
    quiet: true
  vars:
    colod_left_out: "{{ colod_read[colod_index].nodes | difference(colod_lost) | reject('in', colod_here) }}"
    colod_here: "{{ colod_known | dict2items | selectattr('value', 'in', ansible_play_hosts_all) | map(attribute='key') }}"
  # Not over the VMs themselves: a failed check shows its item, and a VM may hold passwords.
  loop: "{{ colod_read | map(attribute='name') }}"
  loop_control:
    index_var: colod_index
  when: colod_node in colod_read[colod_index].nodes

- name: Check the addresses of lost hosts
  ansible.builtin.assert:
    that: hostvars[colod_known[item]].colod_address | default('') is match('^[0-9a-fA-F.:]+$')
    fail_msg: "{{ item }} does not answer, so the inventory must have its address: set colod_address of {{ colod_known[item] }} to an IP address"
    quiet: true
  loop: "{{ colod_lost }}"

- name: Check the network cards and the memory of colod_pairs
  ansible.builtin.assert:
    that:
      - colod_cards | selectattr('bridge', 'defined') | selectattr('tap', 'defined') | selectattr('mac', 'defined') | list | length == colod_cards | length
      - colod_read[colod_index].vm.memory is defined
    fail_msg: >-
      colod_pairs, {{ item }}: network.bridge, network.tap, network.mac and vm.memory must be set
      (with several network cards: bridge, tap and mac of each item of networks)
    quiet: true
  vars:
    colod_cards: "{{ colod_read[colod_index].networks | default([colod_read[colod_index].network | default({})]) }}"
  loop: "{{ colod_read | map(attribute='name') }}"
  loop_control:
    index_var: colod_index

- name: Check the bridges of colod_pairs
  ansible.builtin.assert:
    that: colod_missing == []
    fail_msg: >-
      colod_pairs, {{ item }}: network.bridge {{ colod_missing | join(', ') }} does not exist on {{ inventory_hostname }};
      make it with the host's own network configuration, or name it in colod_bridges
    quiet: true
  vars:
    colod_missing: >-
      {{ colod_read[colod_index].networks | default([colod_read[colod_index].network | default({})]) | map(attribute='bridge')
      | difference(ansible_facts.interfaces + colod_bridges | map(attribute='name') | list) }}
  loop: "{{ colod_read | map(attribute='name') }}"
  loop_control:
    index_var: colod_index
  when: colod_node in colod_read[colod_index].nodes

- name: Check colod_bridges
  ansible.builtin.assert:
    that:
      - item.name is defined
      - item.name is match('^[A-Za-z0-9_.-]{1,15}$')
      - item.ports | default([]) is not string
      - item.ports | default([]) | difference(ansible_facts.interfaces) == []
      - ansible_facts.default_ipv4.interface | default('') not in item.ports | default([])
    fail_msg: >-
      {{ inventory_hostname }}: colod_bridges must be a list of bridges, each with a name and with ports that are devices of the host, not the one
      of its default route (it has {{ item }}; devices: {{ ansible_facts.interfaces | join(', ') }})
    quiet: true
  loop: "{{ colod_bridges }}"
  loop_control:
    label: "{{ item.name | default('unnamed') }}"

- name: Check colod_spare
  ansible.builtin.assert:
    that:
      - colod_spare.bridge is defined
      - colod_spare.bridge in ansible_facts.interfaces + colod_bridges | map(attribute='name') | list
      - colod_arbiter.etcd is defined
    fail_msg: >-
      {{ inventory_hostname }}: colod_spare must name a bridge of the host or of colod_bridges (it is {{ colod_spare }}), and needs etcd in colod_arbiter
    quiet: true
  when: colod_spare | length > 0

- name: Check colod_paths
  ansible.builtin.assert:
    that: item is match('^.+:[0-9]+$')
    fail_msg: "{{ inventory_hostname }}: colod_paths must be a list of further addresses of the host, each with a port; {{ item }} is none"
    quiet: true
  loop: "{{ colod_paths }}"

- name: Check colod_images
  ansible.builtin.assert:
    that:
      - item.src is defined
      - item.src is file
      - item.dest is defined
      - item.dest is match('^/')
    fail_msg: "colod_images must be a list of an existing file src on the controller and a path dest each; {{ item }} is not"
    quiet: true
  loop: "{{ colod_images }}"

- name: Check colod_sysctls
  ansible.builtin.assert:
    that:
      - colod_sysctls is mapping
      - colod_sysctls | length == colod_sysctls.keys() | select('match', '^-?[a-z0-9_]+[./][A-Za-z0-9_./-]+$') | list | length
    fail_msg: "colod_sysctls must be a mapping of names, as sysctl(8) takes them, to values (it is {{ colod_sysctls }})"
    quiet: true

- name: Check colod_trial_guest
  ansible.builtin.assert:
    that:
      - (colod_trial_guest ~ '/vmlinuz') is file
      - (colod_trial_guest ~ '/initrd.img') is file
    fail_msg: >-
      colod_trial_guest must be a directory on the controller with the files that "colod trial image DIR" writes (it is {{ colod_trial_guest }})
    quiet: true
  when: colod_trial_guest | length > 0

# The package checks the units that are on the host, but the role writes this drop-in afterwards.
- name: Check the commands in colod_unit_overrides
  ansible.builtin.assert:
    that: colod_unit_overrides is not search('(?m)^ *Exec.*[=/]colod +(handover|stop|switchover|vm|nodes|token|snapshots|rollback|clone)( |$)')
    fail_msg: "{{ inventory_hostname }}: colod_unit_overrides calls a command that colod does not have. CHANGELOG.md lists the commands to use"
    quiet: true

# The last check, before anything is changed: what the host itself will check before it replaces the old file.
- name: Let colod check the configuration on the controller
  ansible.builtin.command:
    argv: ["{{ colod_controller_program | default('colod') }}", config, check, /dev/stdin]
    stdin: "{{ lookup('ansible.builtin.template', 'colod.yaml.j2') }}"
  register: colod_verdict
  changed_when: false
  failed_when: false
  check_mode: false
  delegate_to: localhost
  become: false
  no_log: true # the controller's own log would have the configuration, with its passwords

- name: Check the result
  ansible.builtin.assert:
    that: colod_verdict.rc == 0 or 'No such file' in colod_verdict.msg | default('') # without colod on the controller, the host's own check has to do
    fail_msg: >-
      {{ inventory_hostname }}: colod cannot use the configuration that these variables make (checked by {{ colod_controller_program | default('colod') }}
      on the controller, which must be as new as colod_deb): {{ colod_verdict.stderr | default('') | replace('/dev/stdin', 'colod.yaml') }}
    quiet: true
