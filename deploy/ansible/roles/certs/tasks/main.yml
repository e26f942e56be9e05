---
# The identities of a host: towards other hosts and, with etcd, towards its members.
- name: Bring the host's certificate
  ansible.builtin.include_tasks: bring.yml
  vars:
    colod_identity:
      dir: "{{ colod_ca_dir | realpath }}"
      name: "{{ colod_node }}"
      files: "{{ {'ca': colod_cert_files.ca, 'cert': colod_cert_files.cert, 'key': colod_cert_files.key} if colod_certs == 'files' else {} }}"
      dest: /etc/colod
      ca: ca.pem
      cert: node.pem
      key: node.key
      group: colod

- name: Remember whether they are new
  ansible.builtin.set_fact:
    colod_certs_new: "{{ colod_brought_trust.changed | default(false) or colod_brought_pair.changed | default(false) }}"

- name: Bring the certificate by which etcd knows the host
  ansible.builtin.include_tasks: bring.yml
  vars:
    colod_identity:
      dir: "{{ colod_ca_dir | realpath }}/etcd"
      name: "{{ colod_node }}"
      files: "{{ {'ca': colod_cert_files.etcd_ca, 'cert': colod_cert_files.etcd_cert, 'key': colod_cert_files.etcd_key}
        if colod_certs == 'files' else {} }}"
      dest: /etc/colod
      ca: etcd-ca.pem
      cert: etcd.pem
      key: etcd.key
      group: colod
  when: groups['colod_arbiter_members'] | default([]) | length > 0

- name: Let colod use new certificates
  ansible.builtin.include_tasks: reload.yml
  when:
    - colod_certs_new | bool
    - not ansible_check_mode
