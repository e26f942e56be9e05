---
- name: Make the directory of VM files, if the variables name it; the package makes /var/lib/colod-images
  ansible.builtin.file:
    path: /var/lib/colod/images
    state: directory
    owner: root
    group: colod
    mode: "0750"
  when: "'/var/lib/colod/images/' in [colod_images, colod_pairs] | to_json"

- name: Bring the VM files
  ansible.builtin.import_tasks: images.yml

- name: Look for a bond
  ansible.builtin.import_tasks: bond.yml

- name: Give new VMs a screen
  ansible.builtin.import_tasks: screens.yml

- name: Give new VMs a processor
  ansible.builtin.import_tasks: processors.yml

- name: See whether the present configuration may hold passwords
  ansible.builtin.command:
    argv: [grep, -Eq, "^ *(- )?(command|args|env):", /etc/colod/colod.yaml]
  register: colod_private
  changed_when: false
  failed_when: false # it may not exist
  check_mode: false
  when: ansible_diff_mode

# It comes last, so that an entry which is added during the copies above is kept too.
- name: Keep the VMs that the inventory has not made
  ansible.builtin.import_tasks: kept.yml

- name: Write the configuration
  ansible.builtin.template:
    src: colod.yaml.j2
    dest: /etc/colod/colod.yaml
    owner: root
    group: colod
    mode: "0640"
    validate: colod config check %s
  diff: "{{ ansible_diff_mode and colod_private.rc != 0 and [colod_settings, colod_read] | to_json is not search('\"(command|args|env)\":') }}"

- name: Make the directory of the unit's overrides
  ansible.builtin.file:
    path: /etc/systemd/system/colod.service.d
    state: directory
    owner: root
    group: root
    mode: "0755"
  when: colod_unit_overrides | length > 0

- name: Write the unit's overrides
  ansible.builtin.copy:
    content: "{{ colod_unit_overrides }}"
    dest: /etc/systemd/system/colod.service.d/50-site.conf
    owner: root
    group: root
    mode: "0644"
  when: colod_unit_overrides | length > 0

- name: Remove overrides that are no longer wanted
  ansible.builtin.file:
    path: /etc/systemd/system/colod.service.d/50-site.conf
    state: absent
  when: colod_unit_overrides | length == 0
