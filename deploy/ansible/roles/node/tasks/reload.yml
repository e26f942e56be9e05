---
# Follows stale.yml, and sets colod_restart_due. A reload leaves the control socket as old as it was, so later runs reload again and
# find nothing to change. A new file is also reloaded before a restart, because a restart would apply it without colod's checks.
- name: Reload the configuration, if it is new
  ansible.builtin.command:
    argv: [colod, reload, --json]
  register: colod_reload
  when: "'/etc/colod/colod.yaml' in colod_stale.stdout_lines"
  changed_when: colod_reload.stdout is search('"applied":\s*true')
  failed_when: false # the next task decides
  timeout: 1800

# colod reload says only in words that a restart is the cure.
- name: Stop at a refusal, which a restart would override
  ansible.builtin.fail:
    msg: >-
      {{ inventory_hostname }}: colod reload refuses the configuration, and colod was not restarted. Remove the cause, and run the playbook again:
      {% for c in colod_refused %}{{ [c.kind, c.get('pair'), c.get('keys', []) | join(', '), c.get('reason')] | select | join(': ') }}{{
      '' if loop.last else '; ' }}{% else %}{{ colod_error }}{% endfor %}
  vars:
    colod_outcome: "{{ colod_reload.stdout | from_json if colod_reload.stdout | default('') is match('{') else {} }}"
    colod_unapplied: "{{ colod_outcome.changes | default([]) | rejectattr('applied') | list }}"
    # A restart never cures a refused removal: the VM would run on, and no command would know it.
    colod_curable: "{{ colod_unapplied | rejectattr('kind', 'equalto', 'removed') | selectattr('reason', 'search', 'needs systemctl restart colod$') | list }}"
    # A VM that comes from the site, and not from the inventory, may wait for this host. That is no refusal of the file.
    colod_foreign: "{{ colod_unapplied | selectattr('kind', 'equalto', 'added')
      | rejectattr('pair', 'in', (colod_pairs | default([]) + colod_kept | default([])) | map(attribute='name') | map('string') | list) | list }}"
    colod_refused: "{{ colod_unapplied | reject('in', colod_curable + colod_foreign) | list }}"
    colod_error: "{{ colod_outcome.error.message | default(colod_reload.stderr | default('') or colod_reload.msg | default('')) }}"
    # The running daemon does not know a key that the new program has accepted.
    colod_has_new_key: "{{ '/usr/bin/colod' in colod_stale.stdout_lines and colod_error is match('reload: /etc/colod/colod[.]yaml:[0-9]') }}"
  when:
    - colod_reload is not skipped and colod_reload.rc | default(1) != 0
    - colod_refused | length > 0 or (colod_unapplied | length == 0 and not colod_has_new_key)

- name: See whether a restart is still due
  ansible.builtin.set_fact:
    colod_restart_due: "{{ colod_stale.stdout_lines | difference(['/etc/colod/colod.yaml']) | length > 0 or colod_is_asked or colod_cannot_reload }}"
  vars:
    colod_is_asked: "{{ colod_reload.stdout | default('') is search('needs systemctl restart colod\"') }}"
    colod_cannot_reload: "{{ colod_reload.rc | default(0) != 0 and colod_reload.stdout | default('') is not search('\"applied\":\\s*false') }}"
