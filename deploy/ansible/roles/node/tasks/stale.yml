---
# The control socket is as old as the daemon: what is newer was not read at its start. Certificates are, at once. A daemon that is
# older than QEMU does not know its version, and its secondaries still run the former one.
- name: See whether the daemon is older than its program, its configuration or QEMU
  ansible.builtin.command:
    cmd: >-
      find /usr/bin/colod /lib/systemd/system/colod.service /etc/systemd/system/colod.service.d /etc/colod/colod.yaml
      /usr/bin/qemu-system-x86_64 -newercm /run/colod/api.sock
  register: colod_stale
  changed_when: false
  failed_when: false # a path that does not exist is no change
