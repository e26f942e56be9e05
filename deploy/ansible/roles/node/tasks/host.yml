---
- name: Write the kernel's settings
  ansible.builtin.template:
    src: sysctl.conf.j2
    dest: /etc/sysctl.d/60-colod.conf
    owner: root
    group: root
    mode: "0644"
  register: colod_sysctl_file
  when: colod_sysctls | length > 0

- name: Put them in force
  ansible.builtin.command:
    argv: [sysctl, --quiet, --load, /etc/sysctl.d/60-colod.conf]
  changed_when: true
  when: colod_sysctl_file is changed and not ansible_check_mode # not a handler: VMs must not be started before

- name: Remove settings that are no longer wanted
  ansible.builtin.file:
    path: /etc/sysctl.d/60-colod.conf
    state: absent
  when: colod_sysctls | length == 0

- name: Write the units of bridges
  ansible.builtin.template:
    src: colod-bridge.service.j2
    dest: "/etc/systemd/system/colod-bridge-{{ item.name }}.service"
    owner: root
    group: root
    mode: "0644"
  loop: "{{ colod_bridges }}"
  loop_control:
    label: "{{ item.name }}"
  register: colod_bridge_units

- name: Make the bridges, now and at every boot
  ansible.builtin.systemd:
    name: "colod-bridge-{{ item.item.name }}.service"
    # Started again, the unit adds what is missing; it takes nothing away.
    state: "{{ item.changed | default(false) | ternary('restarted', 'started') }}"
    enabled: true
    daemon_reload: true
  loop: "{{ colod_bridge_units.results | default([]) }}"
  loop_control:
    label: "{{ item.item.name }}"
  when: not ansible_check_mode
