package qemucheck

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"colod/internal/test/conntest"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp"
	"colod/qmp/relay"
)

// The registers of a legacy virtio device, from the start of its ports (virtio 1.1, 4.1.4.8).
const (
	queueAddress = 8
	queueNotify  = 16
	deviceStatus = 18
	driverOK     = 7
)

// realPair is two QEMUs whose firmware has read from a virtio disk. The test plays their driver.
type realPair struct {
	t                  *testing.T
	primary, secondary *qmp.QEMU
	resetter           DeviceResetter
	ports              int
}

func launchReal(t *testing.T, dir, name string) *qmp.QEMU {
	t.Helper()
	qemu, err := qmp.Launch(t.Context(), qmp.QEMUConfig{
		Name: name, Binary: os.Getenv("COLOD_QEMU"), Accel: qmp.TCG, Memory: 64 << 20, RunDir: filepath.Join(dir, name),
		Env:  []string{"LD_PRELOAD=" + filepath.Join(dir, "shim.so")},
		Args: []string{"-blockdev", "null-co,node-name=d,read-zeroes=on,read-only=on", "-device", "virtio-blk-pci,id=disk,drive=d,disable-modern=on,ioeventfd=off"},
	}, name == "secondary")
	must.OK(t, err)
	t.Cleanup(func() {
		must.OK(t, qemu.Kill(context.Background()))
		qemu.Close()
	})
	return qemu
}

func newRealPair(t *testing.T) *realPair {
	need.QEMU(t)
	dir, err := os.MkdirTemp("", "colod-devices-") // t.TempDir's path is too long for a socket
	must.OK(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	if out, err := exec.Command("cc", "-O2", "-shared", "-fPIC", "-o", filepath.Join(dir, "shim.so"), "../../../deploy/lab/shim/tcg-shim.c", "-ldl").CombinedOutput(); err != nil {
		t.Fatalf("compile the shim: %v: %s", err, out)
	}
	ctx := t.Context()
	p := &realPair{t: t, primary: launchReal(t, dir, "primary"), secondary: launchReal(t, dir, "secondary")}
	must.Come(t, "a read of the firmware", func() bool {
		var queue struct {
			Used int `json:"used-idx"`
		}
		must.OK(t, p.primary.Monitor().Run(ctx, "x-query-virtio-queue-status", map[string]any{"path": "/machine/peripheral/disk/virtio-backend", "queue": 0}, &queue))
		return queue.Used > 0
	})
	var buses []struct {
		Devices []struct {
			ID      string `json:"qdev_id"`
			Regions []struct{ Address int }
		}
	}
	must.OK(t, p.primary.Monitor().Run(ctx, "query-pci", nil, &buses))
	for _, d := range buses[0].Devices {
		if d.ID == "disk" {
			p.ports = d.Regions[0].Address
		}
	}

	events := p.secondary.Subscribe(0)
	t.Cleanup(events.Close)
	go func() {
		for e := range events.C {
			if e.Name == qmp.EventReset {
				p.resetter.ClaimResetEvent()
			}
		}
	}()
	a, b := conntest.Loopback(t)
	in, out := filepath.Join(p.secondary.RunDir(), "in.sock"), filepath.Join(p.primary.RunDir(), "out.sock")
	must.OK(t, p.secondary.PrepareSecondary(ctx, in))
	receiver, err := relay.NewSecondary(ctx, b, in, relay.Options{BeforeLoad: func(ctx context.Context) error { return p.resetter.BeforeLoad(ctx, p.secondary) }})
	must.OK(t, err)
	t.Cleanup(receiver.Cut)
	sender, err := relay.NewPrimary(out, func(context.Context) (net.Conn, error) { return a, nil }, relay.Options{})
	must.OK(t, err)
	t.Cleanup(sender.Cut)
	_, err = p.primary.StartColo(ctx, out)
	must.OK(t, err)
	return p
}

func (p *realPair) writeRegister(qemu *qmp.QEMU, size string, register, value int) {
	p.t.Helper()
	line := fmt.Sprintf("o /%s %d %d", size, p.ports+register, value)
	must.OK(p.t, qemu.Monitor().Run(p.t.Context(), "human-monitor-command", map[string]string{"command-line": line}, nil))
}

func (p *realPair) takeCheckpoint() {
	p.t.Helper()
	_, err := p.primary.Checkpoint(p.t.Context())
	must.OK(p.t, err)
}

// startDriver lets a checkpoint fall between the reset of the device and the setup of its queue.
func (p *realPair) startDriver() {
	p.t.Helper()
	p.writeRegister(p.primary, "b", deviceStatus, 0)
	p.takeCheckpoint()
	for _, qemu := range []*qmp.QEMU{p.primary, p.secondary} {
		p.writeRegister(qemu, "w", queueAddress, 0x2000) // an unused page
		p.writeRegister(qemu, "b", deviceStatus, driverOK)
		p.writeRegister(qemu, "h", queueNotify, 0)
	}
	p.takeCheckpoint()
}

func (p *realPair) isBroken() bool {
	p.t.Helper()
	broken, err := p.secondary.BrokenDevices(p.t.Context())
	must.OK(p.t, err)
	return len(broken) > 0
}

// TestRealStaleQueue: a QEMU before 11.1 breaks the secondary's device, and a reset within a
// checkpoint repairs it.
func TestRealStaleQueue(t *testing.T) {
	p := newRealPair(t)
	p.startDriver()
	if want := p.secondary.Version().Less(11, 1, 0); p.isBroken() != want {
		t.Fatalf("QEMU %s has broken the device: %v, want %v", p.secondary.Version(), !want, want)
	}
	p.resetter.RequestReset()
	if p.takeCheckpoint(); p.isBroken() {
		t.Error("the device stays broken")
	}
	if _, err := p.secondary.LostHeartbeat(t.Context()); err != nil {
		t.Errorf("takeover: %v", err)
	}
}

// TestRealQueueAfterReboot: the device never breaks in a secondary that is told of the reboot.
func TestRealQueueAfterReboot(t *testing.T) {
	p := newRealPair(t)
	p.resetter.NoteReboot()
	// a test host that stalls does not miss the moment
	p.resetter.rebooted = p.resetter.rebooted.Add(resetTimeout)
	if p.startDriver(); p.isBroken() {
		t.Error("the device is broken")
	}
}
