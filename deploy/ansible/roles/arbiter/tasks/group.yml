---
# Sets colod_witness_group, the name under which the witness has these hosts already. They are known by their authority, because any host
# may leave the inventory, also the one that the group was named after.
- name: Read the authorities of the groups on the witness
  ansible.builtin.command:
    argv: [grep, -R, --include=ca.pem, -v, "^-", /etc/colod-witness, /var/lib/colod-witness]
  register: colod_witness_trust
  changed_when: false
  failed_when: false # it may not exist
  check_mode: false

# The last lines of a certificate are its signature, which no other certificate has. A run that the witness has refused may have left a
# directory in /etc, so one that the witness serves comes first.
- name: Find the group of these hosts
  ansible.builtin.set_fact:
    colod_witness_group: >-
      {%- set brought, served = [], [] -%}
      {%- for file in colod_own_authorities | select | select('file') -%}
      {%- for line in lookup('file', file | realpath) | regex_findall('(\\S{64})\\s+\\S+\\s+-----END CERTIFICATE') -%}
      {%- for theirs in colod_witness_trust.stdout_lines if theirs.endswith('/ca.pem:' ~ line) -%}
      {%- set _ = (brought if theirs.startswith('/etc/') else served).append(theirs.split('/ca.pem:')[0] | basename) -%}
      {%- endfor -%}
      {%- endfor -%}
      {%- endfor -%}
      {%- for name in brought if name | lower in served -%}{{ name if loop.first else '' }}{%- else -%}{{ brought | first | default('') }}{%- endfor -%}
  vars:
    colod_own_dir: "{{ colod_ca_dir | default(inventory_dir | default('.') ~ '/ca') }}/etcd"
    colod_own_authorities: "{{ [colod_cert_files.etcd_ca | default('')] if colod_certs | default('own') == 'files'
      else [colod_own_dir ~ '/ca.pem', colod_own_dir ~ '/next/ca.pem'] }}"
