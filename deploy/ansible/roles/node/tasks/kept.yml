---
# Sets colod_kept: the entries of the present file that the inventory has not made, such as those of colod config save.
# A comment in the file names the inventory's VMs. In a file without it, only those of colod_pairs count as such.
- name: Read the present configuration
  ansible.builtin.command:
    argv: [cat, /etc/colod/colod.yaml]
  register: colod_present
  changed_when: false
  failed_when: false # it may not exist
  check_mode: false
  no_log: true # it may hold passwords

- name: Find its VMs that the inventory does not give this host
  ansible.builtin.set_fact:
    colod_others: "{{ colod_entries | default([], true) | rejectattr('name', 'in', colod_given) | list }}"
    colod_is_readable: "{{ colod_entries is sequence and colod_entries is not string }}"
    colod_made: "{{ colod_present.stdout | regex_findall('^# The inventory has made VM (\\S+)$', multiline=true) + colod_read | map(attribute='name') | list }}"
  vars:
    # A filter of a collection has a longer name than that of a role.
    colod_filter: "{{ 'colod.colod.' if ansible_collection_name | default('', true) else '' }}colod_split_entries"
    colod_entries: "{{ [colod_present.stdout] | map(colod_filter) | first }}"
    colod_given: "{{ colod_read | selectattr('nodes', 'contains', colod_node) | map(attribute='name') | list }}"
  no_log: true

- name: Check that the present configuration can be read
  ansible.builtin.assert:
    that: colod_is_readable | bool
    fail_msg: >-
      {{ inventory_hostname }}: /etc/colod/colod.yaml is no YAML, and may have VMs that the inventory lacks. Correct it (see colod config check),
      or move it away
    quiet: true

- name: Ask colod about these VMs
  ansible.builtin.command:
    argv: [colod, status, --json]
  register: colod_serving
  changed_when: false
  failed_when: false # it may not run
  check_mode: false
  when: colod_others | length > 0

- name: See which of them may have a QEMU
  ansible.builtin.command:
    argv: [find, /run/colod/vm, -name, vm.json]
  register: colod_launched
  changed_when: false
  failed_when: false # it may not exist
  check_mode: false
  when: colod_others | length > 0

- name: Sort these VMs
  ansible.builtin.set_fact:
    colod_kept: "{{ colod_others | rejectattr('name', 'in', colod_made) | list }}"
    colod_stranded: "{{ colod_names | intersect(colod_made) | intersect(colod_running) | sort }}"
  vars:
    colod_names: "{{ colod_others | map(attribute='name') | list }}"
    colod_vms: "{{ (colod_serving.stdout | from_json).pairs if colod_serving.rc | default(1) == 0 else [] }}"
    colod_with_qemu: "{{ colod_launched.stdout_lines | default([]) | map('dirname') | map('basename') | list }}"
    # A QEMU that colod does not drive may be the primary.
    colod_running: "{{ colod_vms | selectattr('role', 'equalto', 'speaker') | map(attribute='pair') | list
      + colod_with_qemu | difference(colod_vms | rejectattr('role', 'equalto', 'none') | map(attribute='pair')) }}"
  no_log: true

# After a restart of colod, such a VM would run on, and no command would know it.
- name: Check that no VM that runs here loses its entry
  ansible.builtin.assert:
    that: colod_stranded | length == 0
    fail_msg: >-
      {{ inventory_hostname }} runs {{ colod_stranded | join(', ') }}, which colod_pairs no longer gives this host. No configuration was written.
      First end the VM with colod delete, or move it with colod migrate. If colod does not run here, start it
    quiet: true

- name: Name the VMs that are not the inventory's
  ansible.builtin.debug:
    msg: "{{ item }} is not in colod_pairs, and keeps its entry. colod delete ends such a VM, and colod config remove takes its entry out"
  loop: "{{ colod_kept | map(attribute='name') | list }}"
