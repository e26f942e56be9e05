---
# After colod host remove, the other hosts refuse that host's name. A new machine may have the name again, but the old one may not:
# only a host on which colod has never run gets the name freed. For any other name, the request changes nothing.
- name: See whether colod has ever run here
  ansible.builtin.stat:
    path: "{{ colod_settings.state_dir | default('/var/lib/colod') }}/{{ item }}"
  loop: [installation.id, pairs] # a state_dir may have only the latter
  register: colod_traces

- name: Let a new machine have the name of a removed host
  ansible.builtin.uri:
    unix_socket: "{{ hostvars[item].colod_settings.api.socket | default('/run/colod/api.sock') }}"
    url: http://colod/v1/site
    method: POST
    body_format: json
    body: {add_host: "{{ colod_node }}", host_address: "{{ colod_address }}"}
    use_proxy: false
  delegate_to: "{{ item }}"
  loop: "{{ groups['colod_nodes'] | difference([inventory_hostname]) }}"
  ignore_unreachable: true
  register: colod_readmission
  changed_when: colod_readmission.json.hosts | default([]) | length > 0
  # Only a refusal counts. The other host's colod may not run yet.
  failed_when: colod_readmission.json.code | default('') == 'wrong_change'
  when: not colod_traces.results | selectattr('stat.exists') | list
