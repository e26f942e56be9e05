---
# Sets colod_screens: the VMs that get a screen although colod_pairs does not name vm.screen, because Debian's GRUB does not boot
# without one. Only a VM that no host has yet gets it: a VM in service keeps its machine. A comment in the hosts' files remembers it.
- name: Read the names in the present configuration, and which VMs have got a screen
  ansible.builtin.command:
    argv: [grep, -oP, '^# The role has added a \Kscreen to \S+|\bname: *["'']?\K[\w.-]+', /etc/colod/colod.yaml]
  register: colod_present_names
  changed_when: false
  failed_when: false # it may not exist
  check_mode: false

- name: Choose the VMs that get a screen
  ansible.builtin.set_fact:
    colod_screens: >-
      {%- set present = colod_known.values() | map('extract', hostvars) | map(attribute='colod_present_names.stdout_lines', default=[]) | flatten -%}
      {%- set chosen = [] -%}
      {%- for pair in colod_read if colod_node in pair.nodes and pair.get('vm') is mapping -%}
      {%- set is_open = 'screen' not in pair.vm and not pair.vm.get('kernel') and not pair.vm.get('adopt') -%}
      {%- set _ = chosen.append(pair.name) if is_open and (pair.name not in present or 'screen to ' ~ pair.name in present) else none -%}
      {%- endfor -%}
      {{ chosen }}
