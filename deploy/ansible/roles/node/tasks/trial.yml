---
# On the first host of the first VM, with its second one.
- name: Try the cluster with a temporary VM
  when:
    - not ansible_check_mode
    - colod_node == colod_pairs[0].nodes[0]
  block:
    - name: Make a directory for the VM
      ansible.builtin.tempfile:
        state: directory
        prefix: colod-trial-
      register: colod_trial_dir
      changed_when: false
      when: colod_trial_guest | length > 0
    - name: Copy the VM
      ansible.builtin.copy:
        src: "{{ colod_trial_guest | realpath }}/{{ item }}"
        dest: "{{ colod_trial_dir.path }}/"
        mode: "0600"
      loop: [vmlinuz, initrd.img]
      changed_when: false
      when: colod_trial_guest | length > 0
    - name: Try the cluster
      ansible.builtin.command:
        argv: "{{ ['colod', 'trial', '--with', colod_pairs[0].nodes[1]] + (['--guest', colod_trial_dir.path] if colod_trial_guest | length > 0 else []) }}"
        chdir: /root
      register: colod_tried
      changed_when: false
      failed_when: false
    - name: Show what the cluster does
      ansible.builtin.debug:
        msg: "{{ colod_tried.stdout_lines + colod_tried.stderr_lines }}"
    - name: Check that there is no serious problem
      ansible.builtin.assert:
        that: colod_tried.rc == 0
        fail_msg: "{{ inventory_hostname }}: colod trial has failed, and the lines above show the cause and the fix. VMs keep running"
        quiet: true
  always:
    - name: Remove the VM
      ansible.builtin.file:
        path: "{{ colod_trial_dir.path }}"
        state: absent
      changed_when: false
      when: colod_trial_dir.path is defined
