package qmp

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestNICPlace: the VM's network card is where the configuration wants it, as its interface's name
// follows from that.
func TestNICPlace(t *testing.T) {
	need.QEMU(t)
	for _, c := range []struct{ machine, place, at string }{
		{"pc", "05.0", "05.0"},
		{"q35", "01:00.0", "port1"},
		{"q35", "02:00.0", "port2"},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		m, err := Expect(ctx, QEMUConfig{
			Name: "g", Machine: c.machine, Memory: 64 << 20, SMP: 1, Accel: TCG, CPU: "qemu64", RunDir: os.TempDir(),
			Tap: "vm0", MAC: "52:54:00:12:34:56", NICPlace: c.place,
		})
		must.OK(t, err)
		found := ""
		for _, d := range m.Devices {
			if d.Type == "virtio-net-pci" {
				found = d.At
			}
		}
		if !strings.Contains(found, c.at) {
			t.Errorf("%s on %s: the card is at %q", c.place, c.machine, found)
		}
	}
}

// TestSeveralNICs: each network card is where it is wanted, also if another one without a place
// comes before it.
func TestSeveralNICs(t *testing.T) {
	need.QEMU(t)
	for _, c := range []struct{ machine, second, third, at string }{
		{"pc", "02.0", "", "52:54:00:12:34:57 pci.0 02.0"},
		{"q35", "02:00.0", "01:00.0", "52:54:00:12:34:57 port2"},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		m, err := Expect(ctx, QEMUConfig{
			Name: "g", Machine: c.machine, Memory: 64 << 20, SMP: 1, Accel: TCG, CPU: "qemu64", RunDir: os.TempDir(),
			Tap: "vm0", MAC: "52:54:00:12:34:56", MoreNICs: []NIC{{Tap: "vm1", MAC: "52:54:00:12:34:57", Place: c.second}, {Tap: "vm2", MAC: "52:54:00:12:34:58", Place: c.third}},
		})
		must.OK(t, err)
		var found []string
		for _, d := range m.Devices {
			if d.Type == "virtio-net-pci" {
				found = append(found, strings.Trim(d.Props["mac"], `"`)+" "+d.At)
			}
		}
		if len(found) != 3 || !strings.Contains(strings.Join(found, "\n"), c.at) {
			t.Errorf("%s: the cards are at %q, want %q", c.machine, found, c.at)
		}
	}
}
