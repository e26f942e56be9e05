package lab

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"colod/internal/sys/priority"
	"colod/qmp"
)

// This file starts the VM of a native lab, which runs in QEMU without colod.

const qemuBinary = "qemu-system-x86_64"

// cpuModel is the processor that the VMs see. No model has an instruction for random numbers, like
// those that colod import chooses.
func cpuModel(accel string) string {
	if accel == "kvm" {
		return "host" + qmp.NoRDRAND
	}
	return "qemu64"
}

// CPU is the processor that the lab's VMs see, as QEMU names it.
func (l *Lab) CPU() string {
	if l.state.CPU != "" {
		return l.state.CPU
	}
	if l.state.Own != nil && l.state.Accel != "kvm" {
		return "Westmere" // systems of today do not start on less
	}
	return cpuModel(l.state.Accel)
}

// startNative starts the one VM of an unprotected lab, on host a, connected
// straight to the bridge: the same way as with colod, without colod.
func (l *Lab) startNative(ctx context.Context) error {
	ns := l.ns(HostA)
	dir := l.hostDir(HostA)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	args := []string{cmp.Or(l.state.QEMU, qemuBinary),
		"-name", "colod-" + l.Name + "-native",
		"-nodefaults", "-no-user-config", "-display", "none",
		"-machine", cmp.Or(l.state.Machine, "pc") + ",accel=" + l.state.Accel, "-cpu", l.CPU(),
		"-m", l.state.Memory, "-smp", fmt.Sprint(l.state.SMP),
		"-serial", "file:" + filepath.Join(dir, "console.log"),
		"-qmp", "unix:" + filepath.Join(dir, "qmp.sock") + ",server=on,wait=off"}
	cards, err := l.makeNativeCards(ctx)
	if err != nil {
		return err
	}
	args = append(args, cards...)
	if o := l.state.Own; o != nil && o.SCSI {
		args = append(args, "-drive", "if=none,id=own,format=qcow2,file="+l.DiskImage(HostA), "-device", "virtio-scsi-pci", "-device", "scsi-hd,drive=own")
	} else if o != nil && o.Old {
		args = append(args, "-drive", "if=ide,format=qcow2,file="+l.DiskImage(HostA))
	} else if o != nil {
		args = append(args, "-drive", "if=virtio,format=qcow2,file="+l.DiskImage(HostA))
	} else {
		args = append(args, "-kernel", l.state.Kernel, "-initrd", l.state.Initrd, "-append", l.state.Append)
	}
	if o := l.state.Own; o != nil && !o.Old {
		args = append(args, "-device", qmp.EntropyDevice)
	}
	if l.state.Disk != "" {
		args = append(args, "-drive", "if=virtio,format=raw,file="+l.DiskImage(HostA))
	}
	for _, d := range l.UnformattedDisks(HostA) {
		args = append(args, "-drive", "if=virtio,format="+d.Format+",file="+d.Image)
	}
	if l.state.Screen {
		args = append(args, qmp.ScreenDevice(nil)...)
	}
	pid, err := startIn(ns, args, filepath.Join(dir, "qemu.log"))
	if err != nil {
		return err
	}
	// As colod does with its QEMUs: all have the same share of the processors, however the lab was
	// started. If that is not permitted, the priority stays.
	_ = priority.Set(pid, 0)
	return nil
}

// makeNativeCards makes a tap for each card of an unprotected VM, and returns QEMU's arguments.
func (l *Lab) makeNativeCards(ctx context.Context) (args []string, err error) {
	model := "virtio-net-pci"
	if o := l.state.Own; o != nil && o.Old {
		model = "e1000e"
	}
	for i, c := range append([]moreCard{{Bridge: Bridge, Tap: vmTap, MAC: l.mac()}}, l.moreCards()...) {
		if err := ipBatch(ctx, l.ns(HostA), fmt.Sprintf(`
			tuntap add %[1]s mode tap vnet_hdr
			link set %[1]s txqueuelen 4000 master %[2]s up`, c.Tap, c.Bridge)); err != nil {
			return nil, err
		}
		nic := fmt.Sprintf("%s,netdev=net%d,romfile=,mac=%s", model, i, c.MAC)
		if place := l.state.pci(); place != "" && i == 0 {
			nic += ",addr=" + place
		}
		args = append(args, "-netdev", fmt.Sprintf("tap,id=net%d,ifname=%s,script=no,downscript=no,vhost=off", i, c.Tap), "-device", nic)
	}
	return args, nil
}

// startIn starts a program in a network namespace, with its output in a file, and returns its
// number. It outlives this process.
func startIn(ns string, args []string, log string) (int, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return 0, fmt.Errorf("start %s: %w", args[0], err)
	}
	defer out.Close()
	cmd := exec.Command("ip", append([]string{"netns", "exec", ns}, args...)...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return 0, fmt.Errorf("start %s: %w", args[0], err)
	}
	ended := make(chan struct{})
	go func() { // collected when it ends, so that a killed one does not look alive to killAll
		_ = cmd.Wait()
		close(ended)
	}()
	// Until it is in the namespace, the lab looks as if nothing ran in it.
	for inode := netnsInode(ns); !slices.Contains(pidsIn(inode), cmd.Process.Pid); {
		select {
		case <-ended:
			return cmd.Process.Pid, nil
		case <-time.After(time.Millisecond):
		}
	}
	return cmd.Process.Pid, nil
}
