---
# Explained in README.md of this role.
colod_certs: own
colod_ca_dir: "{{ inventory_dir }}/ca"
colod_ca_name: colod authority
colod_ca_days: 36500
colod_cert_days: 36500
colod_cert_renew_days: "{{ colod_cert_days | int // 12 }}"
colod_controller_program: colod
colod_cert_files: {}
