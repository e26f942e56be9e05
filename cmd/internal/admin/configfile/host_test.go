package configfile

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestCheckAsksTheHost: what this host cannot carry is found by config check, not when the VM is to
// start.
func TestCheckAsksTheHost(t *testing.T) {
	need.QEMU(t)
	dir := t.TempDir()
	for _, c := range []struct{ vm, more, fault, warning string }{
		{vm: "memory: 64M"},
		{vm: `memory: 64M, machine: "q35,smm=off", cpu: "Westmere,+aes"`},
		{vm: "memory: 64M, machine: pc-q35-99.0", fault: "colod.yaml:10:36: pairs[0].vm.machine: QEMU refuses"},
		{vm: "memory: 64M, cpu: Diamondlake", fault: "pairs[0].vm.cpu: QEMU refuses"},
		{vm: "memory: 64M, args: [-devcie, x]", fault: "pairs[0].vm.args: QEMU refuses"},
		{vm: "memory: 60T", fault: "pairs[0].vm.memory: the secondary"},
		{vm: "memory: 64M", more: "    cdroms: [/usr/share]", fault: "pairs[0].cdroms[0]: the CD image /usr/share is not a file"},
		{vm: "memory: 64M", more: "backup: {to: /mnt/there-is-none}", fault: "backup.to: there is no directory"},
		{vm: "memory: 64M, qemu: qemu-that-is-not-there, cpu: Diamondlake", warning: "could not be tried"},
	} {
		file := filepath.Join(dir, "colod.yaml")
		must.OK(t, os.WriteFile(file, fmt.Appendf(nil, `node: a
listen: 127.0.0.1:7420
tls: {ca: ca.pem, cert: a.pem, key: a.key}
state_dir: %s
arbiter: {file: {path: /srv/arbiter, shared: true}}
pairs:
  - name: g
    nodes: [{name: a, address: "127.0.0.1:7420"}, {name: b, address: "127.0.0.2:7420"}]
    network: {bridge: br-none, tap: vm0, mac: "52:54:00:12:34:56"}
    vm: {accel: tcg,  %s}
%s
`, dir, c.vm, c.more), 0o600))
		_, warnings, err := Check(t.Context(), file)
		if (err == nil) != (c.fault == "") || !strings.Contains(fmt.Sprint(err), c.fault) || (len(warnings) == 0) != (c.warning == "") || !strings.Contains(fmt.Sprint(warnings), c.warning) {
			t.Errorf("%+v: %v, %v", c, err, warnings)
		}
	}
}
