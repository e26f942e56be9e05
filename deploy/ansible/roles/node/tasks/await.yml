---
# Of the VMs in colod_awaited, if that is set, else of all.
# What is in maintenance, waits for a drained host or was ended is left alone; a third host is ready while the record names two others.
# VMs whose other hosts are lost (colod_alone, of validate.yml) cannot be protected.
# A VM that is being copied has colod_copy_timeout in addition: a large disk needs hours, but copies may also fail again and again.
- name: Wait until the VMs are protected
  ansible.builtin.command:
    argv: [colod, status, --json]
  register: colod_status
  changed_when: false
  until: colod_protected or colod_status.attempts * 2 >= colod_protect_timeout | int + (colod_copy_timeout | int if colod_copying else 0)
  failed_when: not colod_protected
  retries: "{{ (colod_protect_timeout | int + colod_copy_timeout | int) // 2 + 1 }}"
  delay: 2
  vars:
    # The daemon may not answer yet.
    colod_told: "{{ (colod_status.rc == 0) | ternary(colod_status.stdout, '{\"node\": \"\", \"pairs\": []}') | from_json }}"
    # The reason names each other host, and one that is not drained has to take the copy.
    colod_only_drained: "(?!.* (does not answer|has not reported|is not ready)).* is drained"
    colod_open: "{{ colod_told.pairs | rejectattr('maintenance', 'defined') | rejectattr('reason', 'match', colod_only_drained)
      | rejectattr('pair', 'in', colod_alone | default([])) | rejectattr('state', 'in', ['protected', 'checkpointing', 'stopped'])
      | selectattr('pair', 'in', colod_awaited | default(colod_told.pairs | map(attribute='pair'))) }}"
    colod_protected: "{{ colod_status.rc == 0 and
      colod_open | length == colod_open | selectattr('state', 'equalto', 'standby')
      | rejectattr('speaker', 'in', ['', colod_told.node]) | rejectattr('standby', 'in', ['', colod_told.node]) | list | length }}"
    colod_copying: "{{ colod_open | selectattr('state', 'equalto', 'syncing') | list | length > 0 }}"
