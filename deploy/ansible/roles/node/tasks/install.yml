---
- name: See which packages are there
  ansible.builtin.command:
    argv: [dpkg-query, --show, --showformat, "${Package} ${db:Status-Status}\n"]
  register: colod_dpkg
  changed_when: false
  check_mode: false

- name: See whether programs for VMs are there, from any package
  ansible.builtin.stat:
    path: "/usr/bin/{{ item }}"
  loop: [qemu-system-x86_64, qemu-img]
  register: colod_programs

# Debian's QEMU conflicts with others, such as that of Proxmox VE. No package is ever removed for it.
- name: Install the packages that VMs need
  vars:
    colod_provided: >-
      {{ (['qemu-system-x86'] if colod_programs.results[0].stat.exists else []) + (['qemu-utils'] if colod_programs.results[1].stat.exists else []) }}
    colod_missing: "{{ colod_packages | difference(colod_provided) }}"
  ansible.builtin.apt:
    name: "{{ colod_missing }}"
    install_recommends: false
    update_cache: true
    fail_on_autoremove: true
  when: colod_missing | map('regex_replace', '$', ' installed') | difference(colod_dpkg.stdout_lines) | length > 0

- name: Copy colod's package
  ansible.builtin.copy:
    src: "{{ colod_deb | realpath }}" # copy would look for a relative path beside the playbook, not where ansible-playbook runs
    dest: /var/cache/colod.deb
    mode: "0644"
  register: colod_package

# dpkg runs the same check, but restarts colod when it undoes a refused upgrade.
- name: Let the package check that it can replace the installed one
  ansible.builtin.shell:
    cmd: sh -c "$(dpkg-deb --info /var/cache/colod.deb preinst)" preinst check "$(dpkg-query --show --showformat '${Version}' colod)"
  changed_when: false
  when: "'colod installed' in colod_dpkg.stdout_lines"

# The module refuses a lower version than the installed one: going back is not supported.
- name: Install colod
  ansible.builtin.apt:
    deb: /var/cache/colod.deb
    install_recommends: false
    fail_on_autoremove: true
  when: not (ansible_check_mode and colod_package is changed)
  environment:
    COLOD_NO_RESTART: "1" # restart.yml does it, one host after the other
