---
# Makes the certificate colod_identity.name of the authority in colod_identity.dir, a directory on the controller, if it
# is not there, ends soon, or was made for other addresses. While the authority is being replaced (rotate-authority.yml) there is
# a next one in its directory next; the file issuing there says that certificates are made by that one.
- name: Make the authority, if there is none
  ansible.builtin.import_tasks: authority.yml
  vars:
    colod_authority: "{{ colod_identity.dir }}"

- name: Keep the keys out of Git
  ansible.builtin.copy:
    content: "*.key*\n"
    dest: "{{ colod_identity.dir }}/.gitignore"
    mode: "0644"
    force: false
  delegate_to: localhost
  become: false
  run_once: true

- name: See whether the certificate is there and does not end soon
  ansible.builtin.command:
    argv: [openssl, x509, -noout, -in, "{{ colod_issuer }}/{{ colod_identity.name }}.pem",
           -checkend, "{{ colod_cert_renew_days | int * 86400 }}", -ext, subjectAltName]
  register: colod_cert_check
  changed_when: false
  failed_when: false
  check_mode: false
  delegate_to: localhost
  become: false

- name: Move the old certificate away
  ansible.builtin.shell:
    cmd: for f in {{ colod_old | quote }}.pem {{ colod_old | quote }}.key; do mv "$f" "$f.until-$(date +%Y%m%d%H%M%S)"; done
    removes: "{{ colod_old }}.pem"
  vars:
    colod_old: "{{ colod_issuer }}/{{ colod_identity.name }}"
  when: >-
    colod_cert_check.rc != 0 or
    colod_identity.addresses | default([]) | reject('in', colod_cert_check.stdout | regex_findall('Address:([0-9A-Fa-f.:]+)')) | length > 0
  delegate_to: localhost
  become: false

- name: Make the certificate
  ansible.builtin.command:
    argv: "{{ [colod_controller_program, 'cert', 'host', colod_identity.name, '--dir', colod_issuer, '--days', colod_cert_days | string]
      + colod_identity.addresses | default([]) | map('regex_replace', '^', '--address=') }}"
    creates: "{{ colod_issuer }}/{{ colod_identity.name }}.pem"
  delegate_to: localhost
  become: false
