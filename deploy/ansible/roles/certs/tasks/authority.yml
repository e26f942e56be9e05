---
# Makes the authority in colod_authority, a directory on the controller, unless it is there, and extends it in time.
- name: Make the authority
  ansible.builtin.command:
    argv: ["{{ colod_controller_program }}", cert, ca, --dir, "{{ colod_authority }}", --name, "{{ colod_ca_name }}", --days, "{{ colod_ca_days }}"]
    creates: "{{ colod_authority }}/ca.pem"
  delegate_to: localhost
  become: false
  run_once: true

- name: See whether the authority has used up half of its time
  ansible.builtin.command:
    argv: [openssl, x509, -noout, -in, "{{ colod_authority }}/ca.pem", -checkend, "{{ colod_ca_days | int * 43200 }}", -subject_hash, -issuer_hash]
  register: colod_ca_check
  changed_when: false
  failed_when: false
  check_mode: false
  delegate_to: localhost
  become: false
  run_once: true

# Name and key stay, so all certificates stay valid. The former certificate stays in the file, after the new one: it serves a host
# whose clock is slow, and the hosts' group on the witness is found by it. An authority that another one has issued is left alone.
- name: Extend the authority
  ansible.builtin.shell:
    cmd: |
      set -e
      openssl x509 -in ca.pem -signkey ca.key -days {{ colod_ca_days | int }} -set_serial "0x$(openssl rand -hex 15)" -out extended
      cat ca.pem >>extended
      sync extended
      mv extended ca.pem
    chdir: "{{ colod_authority }}"
  changed_when: true
  when:
    - colod_ca_check.rc == 1
    - colod_ca_check.stdout_lines | select('match', '[0-9a-f]{8}$') | unique | length == 1
  delegate_to: localhost
  become: false
  run_once: true
