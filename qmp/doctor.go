package qmp

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"colod/internal/sys/kvmprobe"
	"colod/internal/sys/procstat"
)

// This file checks whether this host can run a VM: whether KVM works, and whether enough memory is
// free.

// kvmPatience is how long a VM under KVM may take to its first sign of life. With working KVM it
// takes well under a second.
const kvmPatience = 8 * time.Second

const bootText = "colod boot sector"

// CheckKVM returns nil if KVM really runs VMs here. A /dev/kvm that opens is no proof: on a host
// that is itself a paravirtualised VM the firmware may run while Linux never gets past "Booting".
// So the processor must run a few instructions, and then two small VMs must run: a boot sector of
// our own that writes to the serial port, and, if kernel names a file, that Linux kernel up to its
// first line. It takes 16 s at most.
func CheckKVM(ctx context.Context, binary, kernel string) error {
	fail := func(err error) error { return fmt.Errorf("check KVM: %w", err) }
	if err := kvmprobe.Check(); err != nil {
		return fail(err)
	}
	dir, err := os.MkdirTemp("", "colod-kvm-")
	if err != nil {
		return fail(err)
	}
	defer os.RemoveAll(dir)
	disk := filepath.Join(dir, "boot.img")
	if err := os.WriteFile(disk, bootSector(bootText), 0o600); err != nil {
		return fail(err)
	}
	if err := bootUntil(ctx, binary, dir, KVM, bootText, "-drive", "if=floppy,format=raw,readonly=on,file="+disk); err != nil {
		return fail(fmt.Errorf("a boot sector does not run: %w", err))
	}
	if kernel == "" {
		return nil
	}
	if err := bootUntil(ctx, binary, dir, KVM, "Linux version", "-kernel", kernel, "-append", "console=ttyS0 earlyprintk=ttyS0"); err != nil {
		return fail(fmt.Errorf("a boot sector runs, Linux does not: %w", err))
	}
	return nil
}

// bootUntil runs a small VM until its first serial port has printed want.
func bootUntil(ctx context.Context, binary, dir string, accel Accel, want string, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, kvmPatience)
	defer cancel()
	out := filepath.Join(dir, FileConsole)
	if err := os.WriteFile(out, nil, 0o600); err != nil {
		return err
	}
	path, err := lookBinary(binary)
	if err != nil {
		return err
	}
	q, err := startBare(ctx, path, dir, append([]string{"-machine", "pc,accel=" + accel.String(), "-cpu", defaultCPU(accel), "-m", "128M",
		"-chardev", "file,id=console,path=" + out, "-serial", "chardev:console"}, args...)...)
	if err != nil {
		return err
	}
	defer q.end()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		b, err := os.ReadFile(out)
		if err != nil {
			return err
		}
		if bytes.Contains(b, []byte(want)) {
			return nil
		}
		select {
		case <-tick.C:
		case <-q.proc.died:
			return fmt.Errorf("%w: %s", ErrQEMUDied, logTail(q.log))
		case <-ctx.Done():
			return fmt.Errorf("the VM sent nothing within %v: use accel: tcg", kvmPatience)
		}
	}
}

// bootSector is a PC boot sector that writes text to the first serial port (0x3f8) for ever.
func bootSector(text string) []byte {
	code := []byte{
		0xfa,             // cli
		0x31, 0xc0, 0x8e, // xor ax,ax
		0xd8,             // mov ds,ax
		0xbe, 0x12, 0x7c, // again: mov si,text (offset 0x12)
		0xba, 0xf8, 0x03, // mov dx,0x3f8
		0xac,       // next: lodsb
		0x84, 0xc0, // test al,al
		0x74, 0xf5, // jz again
		0xee,       // out dx,al
		0xeb, 0xf8, // jmp next
	}
	b := make([]byte, 1440<<10)
	n := copy(b, code)
	b[6] = byte(n)
	copy(b[n:], text+"\r\n\x00")
	b[510], b[511] = 0x55, 0xaa
	return b
}

// FreeMemory returns the bytes that can be had without swapping, those in the cache of ZFS
// included.
func FreeMemory() (int64, error) {
	_, free, err := procstat.HostMemory()
	return int64(free), err
}

// NeededMemory returns the bytes of host memory that a VM with the given bytes of RAM may need. The
// secondary keeps a second copy of the VM's memory; either host can run the secondary.
func NeededMemory(vm int64) int64 { return 2*vm + qemuOverhead }

// qemuOverhead is QEMU's own memory, as in package placement, and in the documentation. It measures
// 90 to 150 MiB with 256 MiB VMs (QEMU 7.2, TCG).
const qemuOverhead = 256 << 20

// CheckMemory returns nil if a host can hold a VM with so many bytes of RAM in either role.
func CheckMemory(vm int64) error {
	free, err := FreeMemory()
	if err != nil {
		return err
	}
	if need := NeededMemory(vm); free < need {
		return fmt.Errorf("check memory: a VM of %d MiB needs %d MiB in the secondary's role, %d MiB are free", vm>>20, need>>20, free>>20)
	}
	return nil
}
