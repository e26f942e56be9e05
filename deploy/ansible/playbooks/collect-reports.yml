---
# Brings reports of divergences, events, status, the audit log and the daemon's log to the controller: colod_collect_dir/HOST/.
# With several VMs, the reports are in reports-VM.jsonl and reports-VM.html.
#   ansible-playbook playbooks/collect-reports.yml -e colod_collect_dir=/tmp/colod -e colod_collect_since=24h
- name: Collect
  hosts: colod_nodes
  gather_facts: false
  any_errors_fatal: false # what the other hosts have is wanted all the more when one is away
  vars:
    colod_collect_since: 24h
  tasks:
    - name: Check colod_collect_dir and colod_collect_since
      ansible.builtin.assert:
        that:
          - colod_collect_dir is defined
          - colod_collect_dir is match('^/')
          - colod_collect_since is match('^[0-9]+[mhd]$')
        fail_msg: >-
          colod_collect_dir must be an absolute path on the controller (it is {{ colod_collect_dir | default('not set') }}),
          colod_collect_since a time such as 90m, 24h or 7d (it is {{ colod_collect_since }})
        quiet: true

    - name: Make the directory on the controller
      ansible.builtin.file:
        path: "{{ colod_collect_dir }}/{{ inventory_hostname }}"
        state: directory
        mode: "0700" # reports may hold what VMs sent
      delegate_to: localhost
      become: false

    - name: List the VMs
      ansible.builtin.command:
        cmd: colod status --json
      register: colod_listed
      changed_when: false
      failed_when: false # it is asked again below
      check_mode: false

    - name: Ask
      ansible.builtin.command:
        cmd: "{{ item.cmd }}"
      loop: "{{ [colod_questions, colod_reports | from_yaml] | flatten }}"
      loop_control:
        label: "{{ item.name }}"
      vars:
        colod_questions:
          - {name: status.json, cmd: colod status --json}
          - {name: nodes.json, cmd: colod host list --json}
          - {name: events.jsonl, cmd: "colod events --json --since {{ colod_collect_since }}"}
          - {name: audit.jsonl, cmd: colod audit --json}
          - {name: colod.log, cmd: "journalctl --unit colod.service --no-pager --output short-iso-precise --since=-{{ colod_seconds }}s"}
          - {name: etcd.log, cmd: "journalctl --unit colod-etcd.service --unit colod-witness@* --output short-iso-precise --since=-{{ colod_seconds }}s"}
        colod_reports: |
          {% for vm in colod_vms if colod_vms | length > 1 %}
          - {name: reports-{{ vm }}.jsonl, cmd: colod report export {{ vm }} --format json --since {{ colod_seconds }}s --host {{ colod_name }} }
          - {name: reports-{{ vm }}.html, cmd: colod report export {{ vm }} --format html --since {{ colod_seconds }}s}
          {% else %}
          - {name: reports.jsonl, cmd: colod report export --format json --since {{ colod_seconds }}s --host {{ colod_name }} }
          - {name: reports.html, cmd: colod report export --format html --since {{ colod_seconds }}s}
          {% endfor %}
        # The names come from the host, and become those of files on the controller.
        colod_vms: "{{ ((colod_listed.stdout or '{}') | from_json).pairs | default([]) | map(attribute='pair') | reject('search', '[^\\w.-]') | list }}"
        colod_name: "{{ colod_node | default(inventory_hostname) }}"
        colod_seconds: "{{ (colod_collect_since[:-1] | int) * {'m': 60, 'h': 3600, 'd': 86400}[colod_collect_since[-1]] }}"
      register: colod_said
      changed_when: false
      failed_when: false # what cannot be asked is told below; the rest is of use all the same
      check_mode: false

    - name: Write it on the controller
      ansible.builtin.copy:
        content: "{{ item.stdout }}\n"
        dest: "{{ colod_collect_dir }}/{{ inventory_hostname }}/{{ item.item.name }}"
        mode: "0600"
      loop: "{{ colod_said.results }}"
      loop_control:
        label: "{{ item.item.name }}"
      when: item.rc == 0
      delegate_to: localhost
      become: false

    - name: Report what could not be collected
      ansible.builtin.debug:
        msg: "{{ inventory_hostname }}: {{ item.item.name }}: {{ item.stderr }}"
      loop: "{{ colod_said.results | rejectattr('rc', 'equalto', 0) }}"
      loop_control:
        label: "{{ item.item.name }}"
