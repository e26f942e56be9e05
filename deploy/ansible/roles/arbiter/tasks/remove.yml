---
- name: Find the group of these hosts on the witness
  ansible.builtin.import_tasks: group.yml

# Ends colod-witness for these hosts, and deletes their records. The program stays as long as it serves others.
- name: Remove colod-witness
  ansible.builtin.shell:
    cmd: |
      own=/etc/colod-witness/{{ colod_witness_hosts | quote }}
      for site in /var/lib/colod-witness/*; do
        cmp -s "$site/ca.pem" "$own/ca.pem" || continue
        systemctl disable --now "colod-witness@${site##*/}.service"
        rm -rf "$(realpath "$site")" "$site"
      done
      rm -r "$own"
      rmdir --ignore-fail-on-non-empty /etc/colod-witness /var/lib/private/colod-witness /var/lib/colod-witness
      [ -e /var/lib/colod-witness ] || rm -f /etc/systemd/system/colod-witness@.service /usr/local/bin/colod-witness /var/cache/colod-witness
      systemctl daemon-reload
    removes: "/etc/colod-witness/{{ colod_witness_hosts }}/ca.pem"
