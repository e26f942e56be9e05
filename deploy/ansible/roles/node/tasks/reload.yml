---
# Follows stale.yml, and sets colod_restart_due. A reload leaves the control socket as old as it was, so later runs reload again and
# find nothing to change.
- name: Reload the configuration, if nothing else is new
  ansible.builtin.command:
    argv: [colod, reload, --json]
  register: colod_reload
  when: colod_stale.stdout_lines == ['/etc/colod/colod.yaml']
  changed_when: colod_reload.stdout is search('"applied":\s*true')
  failed_when: false # an older colod cannot reload, and some keys need a restart

- name: Stop at a conflict, which a restart would not settle
  ansible.builtin.fail:
    msg: >-
      {{ inventory_hostname }}: colod reload reports a conflict:
      {% for c in colod_conflicts %}{{ [c.get('pair'), c.get('keys', []) | join(', '), c.get('reason')] | select | join(': ') }}{{
      '' if loop.last else '; ' }}{% endfor %}
  vars:
    colod_conflicts: "{{ (colod_reload.stdout | from_json).changes | selectattr('kind', 'equalto', 'conflict') | list }}"
  when: colod_reload.stdout | default('') is search('"kind":\s*"conflict"')

- name: See whether a restart is still due
  ansible.builtin.set_fact:
    colod_restart_due: "{{ colod_stale.stdout_lines | length > 0 and colod_reload.rc | default(1) != 0 }}"
