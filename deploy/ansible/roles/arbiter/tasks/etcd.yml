---
- name: Make the directory of the configuration
  ansible.builtin.file:
    path: /etc/colod-etcd
    state: directory
    owner: root
    group: etcd
    mode: "0750"

- name: Bring the member's certificate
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
      dest: /etc/colod-etcd
      ca: ca.pem
      cert: member.pem
      key: member.key
      group: etcd

- name: Write the configuration
  ansible.builtin.template:
    src: etcd.yaml.j2
    dest: /etc/colod-etcd/etcd.yaml
    owner: root
    group: etcd
    mode: "0640"

- name: Write the unit
  ansible.builtin.template:
    src: colod-etcd.service.j2
    dest: /etc/systemd/system/colod-etcd.service
    owner: root
    group: root
    mode: "0644"
