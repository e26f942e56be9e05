---
- name: Find the group of these hosts on the witness
  ansible.builtin.import_tasks: group.yml

# colod-witness installs itself, and restarts when something is new.
- name: Copy the program
  ansible.builtin.copy:
    src: "{{ colod_witness_program | realpath }}"
    dest: /var/cache/colod-witness
    owner: root
    group: root
    mode: "0755"

- name: Make the directory of its certificates
  ansible.builtin.file:
    path: "/etc/colod-witness/{{ colod_witness_hosts }}"
    state: directory
    owner: root
    group: root
    mode: "0700"

- name: Bring its certificate
  ansible.builtin.include_role:
    name: certs
    tasks_from: bring.yml
  vars:
    colod_identity:
      dir: "{{ colod_ca_dir | realpath }}/etcd"
      name: "{{ colod_etcd_name }}-etcd" # not the name of a host
      addresses: ["{{ colod_etcd_address }}"]
      files: "{{ {'ca': colod_cert_files.etcd_ca, 'cert': colod_cert_files.member_cert, 'key': colod_cert_files.member_key}
        if colod_certs == 'files' else {} }}"
      dest: "/etc/colod-witness/{{ colod_witness_hosts }}"
      ca: ca.pem
      cert: member.pem
      key: member.key
      group: root

- name: Set it up
  ansible.builtin.command:
    argv:
      - /var/cache/colod-witness
      - setup
      - --files=/etc/colod-witness/{{ colod_witness_hosts }}
      - --hosts={{ colod_witness_hosts }}
      - --name={{ colod_etcd_name }}
      - --address={{ colod_etcd_address }}
      - --port={{ colod_etcd_client_port }}
  register: colod_witness_setup
  changed_when: "'Nothing has changed' not in colod_witness_setup.stdout"
  when: not ansible_check_mode
