package qemucheck

import (
	"strings"
	"testing"

	"colod/coordinator/witness/registry"
	"colod/internal/test/must"
	"colod/qmp"
	"colod/qmp/qmptest"
)

type fakeQEMU struct {
	version qmp.Version
	monitor *qmp.Monitor
}

func (v fakeQEMU) Version() qmp.Version  { return v.version }
func (v fakeQEMU) Monitor() *qmp.Monitor { return v.monitor }

func TestFindObstacle(t *testing.T) {
	const queues = `
		> x-query-virtio
		< [{"path": "/nic0", "name": "virtio-net"}]
		> x-query-virtio-queue-status "queue":2
		`
	for name, c := range map[string]struct{ installed, machine, script, want string }{
		"nothing installed":  {},
		"the same QEMU":      {installed: "10.0.13", machine: "unlisted"},
		"a minor update":     {installed: "10.2.2", machine: "pc-i440fx-7.2"},
		"a downgrade":        {installed: "7.2.22", want: "QEMU 7.2.22 is older"},
		"machine type gone":  {installed: "14.0.0", machine: "pc-i440fx-6.2", want: "lacks the machine type pc-i440fx-6.2"},
		"booted in QEMU 7.2": {installed: "11.1.4", script: queues + `< {"vring-num": 64}`},
		"booted in 10.0.13":  {installed: "11.1.4", script: queues + `< {"vring-num": 1024}`, want: "too large for QEMU 11.1.4"},
	} {
		t.Run(name, func(t *testing.T) {
			mon, err := qmp.Dial(t.Context(), qmptest.Script(t, c.script), nil)
			must.OK(t, err)
			defer mon.Close()
			w := UpgradeWatch{QEMU: fakeQEMU{qmp.Version{Major: 10, Micro: 13}, mon}, Machine: c.machine}
			got, err := w.findObstacle(t.Context(), registry.Node{QEMU: c.installed, Machines: []string{"pc-i440fx-7.2"}})
			if err != nil || !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
				t.Errorf("%q, %v; want %q", got, err, c.want)
			}
		})
	}
}
