---
# Connections continue; new ones are made with what the files hold. etcd's files are read at each connection.
- name: See whether colod runs
  ansible.builtin.command:
    cmd: systemctl status colod.service
  register: colod_active
  changed_when: false
  failed_when: false

- name: Mark the place in the log
  ansible.builtin.command:
    argv: [journalctl, --unit, colod.service, --lines, "0", --show-cursor]
  register: colod_cursor
  changed_when: false
  when: colod_active.rc == 0

- name: Let colod read its certificates again
  ansible.builtin.command:
    cmd: systemctl kill --kill-who=main --signal=HUP colod.service
  changed_when: true
  when: colod_active.rc == 0

- name: Wait until it has
  ansible.builtin.command:
    argv: [journalctl, --unit, colod.service, --output, cat, "--after-cursor={{ colod_cursor.stdout | regex_search('cursor: (.*)', '\\1') | first }}"]
  register: colod_reloaded
  changed_when: false
  until: colod_reloaded.stdout is search('new certificates are in use|the certificates have not changed|the new certificates cannot be used')
  retries: 30
  delay: 1
  failed_when: colod_reloaded.stdout is search('the new certificates cannot be used')
  when:
    - colod_active.rc == 0
    - colod_settings.log.level | default('info') not in ['warn', 'error']
