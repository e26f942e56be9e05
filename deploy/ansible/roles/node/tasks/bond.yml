---
# As colod setup does. The kernel links each bridge and VLAN to the devices below it.
- name: See whether the host's address is on a bond
  ansible.builtin.shell:
    cmd: |
      set -o pipefail
      find_bond() {
        local lower
        [ ! -d "$1/bonding" ] || echo bond
        for lower in "$1"/lower_*; do [ ! -e "$lower" ] || find_bond "$lower"; done
      }
      ip -o address show to {{ colod_address | quote }} | while read -r _ device _; do find_bond "/sys/class/net/$device"; done
    executable: /bin/bash
  register: colod_bond
  changed_when: false
  check_mode: false
