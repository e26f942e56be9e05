---
# Sets colod_cpus: the CPU model of each VM for which colod_pairs names no vm.cpu. A VM that no host has yet gets the best model
# and the flags against speculation attacks that its hosts share, as with colod create. A comment in the hosts' files remembers
# the choice, and a VM in service without that comment keeps qemu64. screens.yml has read the names in those files.
# Under ansible-core 2.19 a list's method count finds nothing in what a filter has returned, so filters do the counting.
- name: Read which CPU models the role has chosen
  ansible.builtin.command:
    argv: [grep, -oP, '^# The role has chosen the CPU of \K\S+ \S+$', /etc/colod/colod.yaml]
  register: colod_present_cpus
  changed_when: false
  failed_when: false # it may not exist
  check_mode: false

- name: Ask which processors this host can give a VM
  ansible.builtin.command:
    argv: [colod, offered-cpus]
  register: colod_offered
  changed_when: false
  failed_when: false # as with colod create, a VM gets no flags if one of its hosts does not answer
  check_mode: false

- name: Choose the CPU models
  ansible.builtin.set_fact:
    colod_cpus: >-
      {%- set hosts = colod_known.values() | map('extract', hostvars) | list -%}
      {%- set present = hosts | map(attribute='colod_present_names.stdout_lines', default=[]) | flatten -%}
      {%- set earlier = dict(hosts | map(attribute='colod_present_cpus.stdout_lines', default=[]) | flatten | map('split')) -%}
      {%- set spares = hosts | selectattr('colod_spare', 'defined') | selectattr('colod_spare') | list -%}
      {%- set chosen = {} -%}
      {%- for pair in colod_read if colod_node in pair.nodes and pair.get('vm') is mapping and 'cpu' not in pair.vm and not pair.vm.get('adopt') -%}
      {%-   if pair.name in earlier -%}
      {%-     set _ = chosen.update({pair.name: earlier[pair.name]}) -%}
      {%-   elif pair.name not in present -%}
      {%-     set own = pair.nodes | select('in', colod_known) | map('extract', colod_known) | map('extract', hostvars) | list -%}
      {%-     set offers = own | map(attribute='colod_offered.stdout', default='') | select | map('from_json') | list -%}
      {%-     set carriers = offers + spares | map(attribute='colod_offered.stdout', default='') | select | map('from_json') | list -%}
      {%-     set shared = {'guest_cpus': [], 'guest_cpu_flags': []} -%}
      {%-     for key, counted in [('guest_cpus', offers), ('guest_cpu_flags', carriers)] if offers -%}
      {%-       set all = counted | map(attribute=key) | flatten -%}
      {%-       for name in offers[0][key] if all | select('equalto', name) | list | length == counted | length -%}
      {%-         set _ = shared[key].append(name) -%}
      {%-       endfor -%}
      {%-     endfor -%}
      {%-     set is_whole = offers | length == own | length -%}
      {%-     set model = (shared.guest_cpus[:1] or ['qemu64']) + (shared.guest_cpu_flags if is_whole else []) -%}
      {%-     set _ = chosen.update({pair.name: model | join(',+')}) if offers else none -%}
      {%-   endif -%}
      {%- endfor -%}
      {{ chosen }}
