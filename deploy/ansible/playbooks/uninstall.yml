---
# Shuts the VMs down and removes colod from the hosts: program, what the roles wrote, and colod's own state. On members of etcd it
# removes that too, with all records.
# It never deletes the VMs' images and overlays, nor files that neither colod nor the roles made. A bridge, a user or a group that
# something else uses stays as well. The last task lists what is left. Debian's packages stay, unless colod_remove_packages names them,
# as do the authorities on the controller.
#   ansible-playbook playbooks/uninstall.yml -e colod_end_guests=true
#   ansible-playbook playbooks/uninstall.yml -e '{"colod_end_guests": true, "colod_remove_packages": ["etcd-server", "nftables"]}'
- name: Check that it is meant
  hosts: colod_nodes
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check colod_end_guests
      ansible.builtin.assert:
        that: colod_end_guests | default(false) | bool
        fail_msg: colod_end_guests must be true to confirm that the VMs may be shut down
        quiet: true

    - name: Refuse a package whose purge would delete the images; upgrade it first
      ansible.builtin.command:
        argv: [grep, -qs, "rm -rf /etc/colod /var/lib/colod", /var/lib/dpkg/info/colod.postrm]
      register: colod_purge
      changed_when: false
      failed_when: colod_purge.rc == 0
      check_mode: false

    - name: See what runs
      ansible.builtin.command:
        argv: [colod, status, --json]
      register: colod_before
      changed_when: false
      failed_when: false
      check_mode: false

    - name: Shut the VMs down on their primary
      ansible.builtin.command:
        argv: [colod, shutdown, "{{ item.pair }}"]
      loop: "{{ (colod_before.stdout | from_json).pairs | selectattr('role', 'equalto', 'speaker') if colod_before.rc == 0 else [] }}"
      loop_control:
        label: "{{ item.pair }}"
      changed_when: true

- name: Remove colod
  hosts: colod_nodes
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Stop the daemon, and what is left of the VMs with it
      ansible.builtin.command:
        argv: [colod, host, stop, --with-guests, --yes]
        removes: /run/colod/api.sock
      register: colod_stop
      changed_when: colod_stop.rc | default(3) == 0 and 'Did not run' not in colod_stop.msg | default('')
      failed_when: colod_stop.rc | default(3) not in [0, 3] # 3: it does not answer

    - name: Make sure that a daemon which did not answer does not run
      ansible.builtin.systemd:
        name: colod
      register: colod_unit
      when: colod_stop.rc | default(0) == 3
      failed_when: colod_unit.status.ActiveState | default('') == 'active'

    - name: Ask what only this host may have
      ansible.builtin.command:
        argv: [colod, disk, list, --here]
      register: colod_only_here
      changed_when: false
      failed_when: false # colod or its configuration may be gone already
      check_mode: false

    - name: See whether the role wrote the configuration
      ansible.builtin.find:
        paths: /etc/colod
        patterns: colod.yaml
        contains: "^# Ansible managed"
      register: colod_written

    - name: Remove what the role wrote
      ansible.builtin.file:
        path: "{{ item }}"
        state: absent
      loop: "{{ (colod_written.matched > 0) | ternary(colod_paths_configured, []) + colod_paths_other }}"
      vars:
        colod_paths_configured:
          - /etc/colod/ca.pem
          - /etc/colod/node.pem
          - /etc/colod/node.key
          - /etc/colod/etcd-ca.pem
          - /etc/colod/etcd.pem
          - /etc/colod/etcd.key
          - /etc/colod/colod.yaml
        colod_paths_other:
          - /etc/sysctl.d/60-colod.conf
          - /etc/systemd/system/colod.service.d/50-site.conf
          - /var/cache/colod.deb

    - name: Remove the package with colod's own state
      ansible.builtin.apt:
        name: colod
        state: absent
        purge: true

    - name: Find devices that colod made
      ansible.builtin.shell:
        # A tap that colod found and adopted is not its own.
        cmd: |
          set -o pipefail
          ip -o link show | awk '/ alias colod:/ && !/:adopted/ { sub(/@.*|:$/, "", $2); print $2 }'
        executable: /bin/bash
      register: colod_devices
      changed_when: false
      check_mode: false

    - name: Remove them
      ansible.builtin.command:
        argv: [ip, link, delete, "{{ item }}"]
      loop: "{{ colod_devices.stdout_lines }}"
      register: colod_delete
      changed_when: colod_delete.rc == 0
      failed_when: colod_delete.rc != 0 and 'Cannot find device' not in colod_delete.stderr # one end of a pair takes the other along

    - name: Find bridges that the role made
      ansible.builtin.find:
        paths: /etc/systemd/system
        patterns: colod-bridge-*.service
      register: colod_bridge_files

    - name: See who else uses them
      ansible.builtin.shell:
        # Other ports than the unit's, devices on top, addresses, and files of the host's own network configuration.
        cmd: |
          set -o pipefail
          own=$(sed -n 's/^ExecStart=.*ip link set dev \([^ ]*\) master .*/\1/p' {{ item.path | quote }})
          ls /sys/class/net/{{ colod_bridge | quote }}/brif 2>/dev/null | grep -vxF -e "$own" -e ''
          ls -d /sys/class/net/{{ colod_bridge | quote }}/upper_* 2>/dev/null | sed 's/.*upper_//'
          ip -o address show dev {{ colod_bridge | quote }} scope global 2>/dev/null | awk '{ print $4 }'
          grep -rlsw -e {{ colod_bridge | quote }} /etc/network /etc/netplan /etc/systemd/network /etc/NetworkManager/system-connections
          true
        executable: /bin/bash
      vars:
        colod_bridge: "{{ item.path | basename | regex_replace('^colod-bridge-(.*)\\.service$', '\\1') }}"
      loop: "{{ colod_bridge_files.files }}"
      loop_control:
        label: "{{ item.path }}"
      register: colod_bridge_users
      changed_when: false
      check_mode: false

    - name: Disable the units of those that nobody else uses
      ansible.builtin.systemd:
        name: "{{ item.item.path | basename }}"
        state: stopped
        enabled: false
      loop: "{{ colod_bridge_users.results | selectattr('stdout', 'equalto', '') }}"
      loop_control:
        label: "{{ item.item.path }}"

    - name: Remove these bridges
      ansible.builtin.command:
        argv: [ip, link, delete, "{{ item.item.path | basename | regex_replace('^colod-bridge-(.*)\\.service$', '\\1') }}"]
      loop: "{{ colod_bridge_users.results | selectattr('stdout', 'equalto', '') }}"
      loop_control:
        label: "{{ item.item.path }}"
      register: colod_delete
      changed_when: colod_delete.rc == 0
      failed_when: colod_delete.rc != 0 and 'Cannot find device' not in colod_delete.stderr

    - name: Remove their units and colod's sockets
      ansible.builtin.file:
        path: "{{ item }}"
        state: absent
      loop: "{{ colod_bridge_users.results | selectattr('stdout', 'equalto', '') | map(attribute='item.path') | list + ['/run/colod'] }}"
      register: colod_removed

    - name: Remove directories that are empty now
      ansible.builtin.command:
        argv: [find, "{{ item }}", -maxdepth, "0", -type, d, -empty, -print, -delete]
        removes: "{{ item }}"
      loop: [/etc/systemd/system/colod.service.d, /etc/colod, /var/lib/colod/images, /var/lib/colod, /var/lib/colod-images]
      register: colod_emptied
      changed_when: item in colod_emptied.stdout_lines | default([]) # if it is not there, the module says so on stdout

    - name: Let systemd forget it
      ansible.builtin.systemd:
        daemon_reload: true
      when: (colod_removed is changed or colod_emptied is changed) and not ansible_check_mode # not a handler: what follows is another play

    - name: See whether the user or the group colod still has files
      ansible.builtin.shell:
        cmd: |
          getent passwd colod >/dev/null || exit 0
          owned='-user colod'
          ! getent group colod >/dev/null || owned='-user colod -o -group colod'
          find / \( -path /proc -o -path /sys -o -path /run -o -path /dev \) -prune -o \( $owned \) -print -quit
      register: colod_owned
      changed_when: false
      failed_when: false # files that vanish meanwhile
      check_mode: false

    - name: Remove the user, if it has none
      ansible.builtin.user:
        name: colod
        state: absent
      when: colod_owned.stdout | length == 0

- name: Remove etcd
  hosts: colod_arbiter_members
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Remove colod-witness, if it is there
      ansible.builtin.import_role:
        name: arbiter
        tasks_from: remove.yml

    - name: See whether there is a member
      ansible.builtin.stat:
        path: /etc/systemd/system/colod-etcd.service
      register: colod_etcd_unit

    - name: Stop the member
      ansible.builtin.systemd:
        name: colod-etcd.service
        state: stopped
        enabled: false
      when: colod_etcd_unit.stat.exists

    - name: Remove it with its records
      ansible.builtin.file:
        path: "{{ item }}"
        state: absent
      loop:
        - /etc/colod-etcd/ca.pem
        - /etc/colod-etcd/etcd.yaml
        - /etc/colod-etcd/member.key
        - /etc/colod-etcd/member.pem
        - /etc/systemd/system/colod-etcd.service
        - /var/lib/colod-etcd/data
      register: colod_removed

    - name: Remove its directories, if they are empty now
      ansible.builtin.command:
        argv: [find, "{{ item }}", -maxdepth, "0", -type, d, -empty, -print, -delete]
        removes: "{{ item }}"
      loop: [/etc/colod-etcd, /var/lib/colod-etcd]
      register: colod_emptied
      changed_when: item in colod_emptied.stdout_lines | default([]) # if it is not there, the module says so on stdout

    - name: Let systemd forget it
      ansible.builtin.systemd:
        daemon_reload: true
      when: colod_removed is changed and not ansible_check_mode # not a handler: what follows is another play

- name: Remove the firewall and packages
  hosts: colod_nodes:colod_arbiter_members
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Remove the rules
      ansible.builtin.import_role:
        name: firewall
        tasks_from: remove.yml

    - name: Remove packages that colod_remove_packages names
      ansible.builtin.apt:
        name: "{{ colod_remove_packages }}"
        state: absent
        purge: true
      when: colod_remove_packages | default([]) | length > 0

- name: Report what is left
  hosts: colod_nodes:colod_arbiter_members
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Look for files
      ansible.builtin.shell:
        cmd: >-
          find /etc/colod /etc/colod-etcd /etc/systemd/system/colod.service.d /var/lib/colod /var/lib/colod-images /var/lib/colod-etcd
          -mindepth 1 -maxdepth 1 -exec du -sh {} + 2>/dev/null
      register: colod_left
      changed_when: false
      failed_when: false # most of them are not there
      check_mode: false

    - name: List what to save before you delete anything
      ansible.builtin.debug:
        msg: "{{ colod_only_here.stdout_lines }}"
      when: colod_only_here.stdout_lines | default([]) | length > 0

    - name: List what is left, to be deleted by hand
      ansible.builtin.debug:
        msg: "{{ colod_files + colod_bridges_left + colod_user_left }}"
      vars:
        colod_files: "{{ colod_left.stdout_lines | map('regex_replace', '^(\\S+)\\s+(.*)$', '\\2 (\\1): delete it with rm -r \\2') | list }}"
        colod_bridges_left: "{{ colod_bridge_users.results | default([]) | rejectattr('stdout', 'equalto', '') | map(attribute='item.path')
          | map('basename') | map('regex_replace', '$', ' and its bridge: something else uses the bridge') | list }}"
        colod_user_left: "{{ (colod_owned.stdout | default('') | length > 0)
          | ternary(['user colod: it has files, such as ' ~ colod_owned.stdout | default('') ~ '; delete it with userdel colod'], []) }}"
      when: (colod_files + colod_bridges_left + colod_user_left) | length > 0
