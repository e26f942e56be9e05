package driver

import "testing"

// TestMachineType: a copy gets the versioned machine type of its primary, since pc is another
// machine in the next QEMU.
func TestMachineType(t *testing.T) {
	p := newTestPair(t)
	p.start("a").awaitState("solo", "speaker")
	p.start("b").awaitState("protected", "secondary")
	if first, copied := p.QEMU("a").Machine(), p.QEMU("b").Machine(); first != "pc" || copied != "pc-i440fx-7.2" {
		t.Errorf("the guest was started on a machine %s, its copy on %s", first, copied)
	}
}
