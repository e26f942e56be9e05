---
# A disk differs from its first image as soon as the VM has run, so it is never copied a second time.
- name: Find the files behind the paths of VM files and of disks
  ansible.builtin.command:
    argv: "{{ ['realpath', '--canonicalize-missing', '--'] + colod_images | map(attribute='dest') | list + colod_disks + colod_nvrams }}"
  vars:
    colod_disks: "{{ colod_read | map(attribute='disks', default=[]) | flatten | map(attribute='path') | list }}"
    colod_nvrams: "{{ colod_read | map(attribute='vm.nvram', default='') | select | list }}"
  register: colod_real
  changed_when: false
  check_mode: false
  when: colod_images | length > 0

# A disk that a command has added is not in the inventory. QEMU runs as colod, and the files of the next task that it only reads are root's.
- name: Find those that a VM can write to
  ansible.builtin.command:
    argv: "{{ ['find'] + colod_real.stdout_lines[:colod_images | length] + '-maxdepth 1 ! -type d ( ! -uid 0 -o -perm /022 -o -type b )'.split() }}"
  register: colod_writable
  changed_when: false
  failed_when: false # they may not exist
  check_mode: false
  when: colod_images | length > 0

- name: See which disks exist
  ansible.builtin.command:
    argv: "{{ ['find', colod_disks, '-maxdepth', '0'] | flatten }}"
  vars:
    colod_disks: "{{ colod_read | map(attribute='disks', default=[]) | flatten | map(attribute='path') | list }}"
  register: colod_existing
  changed_when: false
  failed_when: false # some may not
  check_mode: false
  when: colod_images | length > 0 and colod_disks | length > 0

- name: Copy VM files
  ansible.builtin.copy:
    src: "{{ item.src | realpath }}"
    dest: "{{ item.dest }}"
    force: "{{ not colod_is_written }}"
    owner: "{{ 'colod' if colod_is_written else 'root' }}"
    group: colod
    mode: "0640"
  vars:
    # dest may be a directory.
    colod_targets: ["{{ colod_real.stdout_lines[colod_at] }}", "{{ colod_real.stdout_lines[colod_at] }}/{{ item.src | realpath | basename }}"]
    colod_is_written: >-
      {{ colod_targets | intersect(colod_real.stdout_lines[colod_images | length:] + colod_writable.stdout_lines) | length > 0
      or colod_targets | select('search', '(?i)[.](qcow2?|raw)$') | list | length > 0 }}
    # The replicated disks that this is. colod gives a VM's other hosts their copies.
    colod_fills: >-
      {%- set found, real = [], colod_real.stdout_lines[colod_images | length:] | list -%}
      {%- for vm in colod_read -%}
      {%- for disk in vm.disks | default([]) -%}
      {%- if real.pop(0) in colod_targets and disk.kind | default('replicated') == 'replicated' -%}
      {%- set _ = found.append({'path': disk.path, 'first': vm.nodes | default([colod_node]) | first}) -%}
      {%- endif -%}
      {%- endfor -%}
      {%- endfor -%}
      {{ found }}
    colod_anywhere: "{{ ansible_play_hosts | map('extract', hostvars) | map(attribute='colod_existing.stdout_lines', default=[]) | flatten }}"
  # A host that was installed anew, or that has lost the file, must get the VM's data and not its first image.
  when: >-
    colod_fills == [] or
    (colod_lost | default([]) == [] and colod_fills | selectattr('first', 'equalto', colod_node) | rejectattr('path', 'in', colod_anywhere) | list != [])
  loop: "{{ colod_images }}"
  loop_control:
    label: "{{ item.dest }}"
    index_var: colod_at
  diff: false # a script for fencing may hold a password
