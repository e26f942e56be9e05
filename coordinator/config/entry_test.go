package config

import (
	"reflect"
	"testing"

	"colod/internal/test/must"
)

// TestFormatEntry: a description that has gone through a backup is the same VM in another file.
func TestFormatEntry(t *testing.T) {
	const head = `node: a
listen: 198.51.100.1:7420
tls: {ca: ca.pem, cert: a.pem, key: a.key}
arbiter: {etcd: {endpoints: ['https://198.51.100.3:2379']}}
pairs:
`
	const hosts = `    nodes: [{name: a, address: "198.51.100.1:7420", paths: ["203.0.113.1:7421"]}, {name: b, address: "198.51.100.2:7420"}]
`
	for _, entry := range []string{
		"  - name: '007'\n" + hosts + `    network: {bridge: br0, tap: vm0, mac: "52:54:00:12:34:56", vlan: 100}
    vm: {memory: 256M}
`,
		"  - name: web1\n" + hosts + `    networks:
      - {bridge: br0, tap: vm0, mac: "52:54:00:12:34:56", pci: "03.0", vlan: [10, 20-29, 5 untagged]}
      - {bridge: br1, tap: vm1, mac: "52:54:00:12:34:57", model: e1000e, isolated: true}
    vm:
      memory: 1536M
      smp: 2
      firmware: uefi
      agent: true
      kernel: /boot/k
      append: 'a="b: #c" <ü> \n'
      args: [-uuid, 11111111-2222-3333-4444-555555555555]
      grace: 0s
    disks: [{path: /i/a, size: 8G}, {path: /i/b, format: raw, size: 1M, kind: shared}]
    cdroms: [/i/seed.iso]
    auto_protect: false
    checkpoint: {idle_interval: 0s, dirty_limit: 0M}
    state: {differences: 0M}
    verify: {every: 168h}
    tolerances: [{name: date, port: 80, header: Date}, {name: id, port: 81, pattern: 'id=(\d+)'}]
`,
	} {
		was, err := Parse("/colod.yaml", []byte(head+entry))
		must.OK(t, err)
		encoded, err := EncodePair(&was.Pairs[0])
		must.OK(t, err)
		p, err := CheckPair("backup", encoded)
		must.OK(t, err)
		text, err := AddPair("/colod.yaml", []byte(head), FormatEntry(p))
		must.OK(t, err)
		is, err := Parse("/colod.yaml", text)
		if err != nil || !reflect.DeepEqual(is.Pairs, was.Pairs) {
			t.Errorf("%v\n%s\nhas become\n%s", err, entry, FormatEntry(p))
		}
	}
}
