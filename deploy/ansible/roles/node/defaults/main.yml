---
# Explained in README.md of this role. Required, without a default:
# colod_address, colod_pairs, colod_deb, and colod_arbiter unless the group colod_arbiter_members has hosts.
colod_node: "{{ inventory_hostname }}"
colod_port: 7420
colod_paths: []
colod_domain: ""
colod_spare: {}
colod_notify: {}
colod_packages: [qemu-system-x86, qemu-utils, libjemalloc2]
colod_settings: {}
colod_arbiter_shared: false
colod_images: []
colod_unit_overrides: ""
colod_protect_timeout: 600
colod_copy_timeout: 14400
colod_bridges: []
colod_sysctls: {net.ipv4.tcp_slow_start_after_idle: 0}
colod_realtime_required: false
colod_trial: false
colod_trial_guest: ""
# The members of etcd that the role arbiter makes.
colod_arbiter: >-
  {%- set urls = [] -%}
  {%- for h in groups['colod_arbiter_members'] | default([]) -%}
  {%- set a = hostvars[h].colod_etcd_address | default(hostvars[h].colod_address) | regex_replace('^(.*:.*)$', '[\\1]') -%}
  {%- set _ = urls.append('https://' ~ a ~ ':' ~ (hostvars[h].colod_etcd_client_port | default(2379))) -%}
  {%- endfor -%}
  {{ {'etcd': {'endpoints': urls, 'ca': 'etcd-ca.pem', 'cert': 'etcd.pem', 'key': 'etcd.key'}} if urls else {} }}
