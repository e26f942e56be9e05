---
# Takes a host back that evacuate.yml has emptied: colod is started there, and colod host resume brings its VMs back.
#   ansible-playbook playbooks/return.yml -e colod_host=b
- name: Check what is wanted
  hosts: colod_nodes
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check colod_host
      ansible.builtin.assert:
        that:
          - colod_host is defined
          - colod_host in groups['colod_nodes']
        fail_msg: "colod_host must be a host of colod_nodes: {{ groups['colod_nodes'] | join(', ') }} (it is {{ colod_host | default('not set') }})"
        quiet: true
    - name: Check that --limit leaves out neither the host nor all others
      ansible.builtin.assert:
        that:
          - colod_host in ansible_play_hosts_all
          - ansible_play_hosts_all | length > 1
        fail_msg: >-
          --limit must name {{ colod_host }} and the other hosts of its VMs, because the playbook works on all of them
          (it leaves {{ ansible_play_hosts_all | join(', ') }})
        quiet: true

- name: Start colod on the host
  hosts: "{{ colod_host | default('none') }}"
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Start colod
      ansible.builtin.import_role:
        name: node
        tasks_from: start.yml
      when: not ansible_check_mode
    - name: Bring its VMs back
      ansible.builtin.command:
        argv: [colod, host, resume, --json]
      register: colod_resumed
      changed_when: colod_resumed.rc == 0 and (colod_resumed.stdout | from_json).moved | length > 0

- name: Protect again
  hosts: colod_nodes
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Wait for protection
      ansible.builtin.import_role:
        name: node
        tasks_from: await.yml
      when: not ansible_check_mode
