// Package kvmprobe finds out within milliseconds whether this host's KVM can run a VM's kernel.
//
// A /dev/kvm that opens is no proof. On a host that is itself a VM without nested virtualisation,
// some kernels offer a KVM that interprets privileged code in software. Its interpreter knows only
// the instructions that drivers use, so firmware runs, and Linux stops before its first line.
package kvmprobe

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"runtime"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

const device = "/dev/kvm"

// ErrInterprets says that KVM has no processor's virtualisation behind it.
var ErrInterprets = errors.New(device + " opens, but only interprets instructions, and fails at one that every system uses")

// Cure is what an administrator can do about any error of [Check].
const Cure = "enable virtualisation (VT-x, AMD-V) in the host's firmware; if this host is itself virtual, enable nested virtualisation for it"

// Check returns why KVM certainly runs no VM here, or nil. It cannot time out, so a busy host is
// never taken for one without KVM.
func Check() error {
	kvm, err := unix.Open(device, unix.O_RDWR|unix.O_CLOEXEC, 0)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("open %s: %w: load kvm_intel or kvm_amd", device, err)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("open %s: %w: run as root or as a member of group kvm", device, err)
	case err != nil:
		return fmt.Errorf("open %s: %w", device, err)
	}
	defer unix.Close(kvm)
	// Making a VM disturbs all processors for a moment, so a daemon that asks often does it once.
	tried.Do(func() {
		exit, err := runCode(kvm, squareRoot)
		interprets = err == nil && exit == exitInternalError // QEMU explains any other failure better
	})
	if interprets {
		return ErrInterprets
	}
	return nil
}

var (
	tried      sync.Once
	interprets bool
)

// squareRoot is code for real mode that every x86 processor runs. KVM's interpreter, in Linux's
// arch/x86/kvm/emulate.c, has no floating-point arithmetic.
var squareRoot = []byte{
	0xdb, 0xe3, // fninit
	0xd9, 0xe8, // fld1
	0xd9, 0xfa, // fsqrt
	0xe6, 0x80, // out 0x80,al
}

// From Linux's Documentation/virt/kvm/api.rst.
const (
	createVM        = 0xae01
	createProcessor = 0xae41
	setMemoryRegion = 0x4020ae46
	setTSSAddress   = 0xae47
	runProcessor    = 0xae80

	exitPort          = 2
	exitInternalError = 17
	exitReasonOffset  = 8 // in struct kvm_run
)

type memoryRegion struct {
	slot, flags                     uint32
	guestAddress, size, hostAddress uint64
}

// runCode runs code in a new VM, and returns the reason of the VM's first exit.
func runCode(kvm int, code []byte) (exit uint32, err error) {
	const page = 4096
	runtime.LockOSThread() // a virtual processor belongs to one thread
	defer runtime.UnlockOSThread()
	memory, err := unix.Mmap(-1, 0, page, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_ANONYMOUS)
	if err != nil {
		return 0, err
	}
	defer func() { _ = unix.Munmap(memory) }()
	// A processor begins 16 bytes below 4 GiB. Intel's early ones cannot virtualise that state, so
	// KVM rightly interprets until the first far jump. The page is also at address 0, for that
	// jump.
	copy(memory, code)
	copy(memory[page-16:], []byte{0xea, 0, 0, 0, 0}) // jmp 0:0

	vm, err := control(kvm, createVM, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(vm)
	if _, err := control(vm, setTSSAddress, 0xfffbd000); err != nil { // those processors need it too
		return 0, err
	}
	for slot, address := range []uint64{0, 1<<32 - page} {
		region := memoryRegion{slot: uint32(slot), guestAddress: address, size: page, hostAddress: uint64(uintptr(unsafe.Pointer(&memory[0])))}
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(vm), setMemoryRegion, uintptr(unsafe.Pointer(&region))); errno != 0 {
			return 0, errno
		}
	}
	processor, err := control(vm, createProcessor, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(processor)
	state, err := unix.Mmap(processor, 0, page, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return 0, err
	}
	defer func() { _ = unix.Munmap(state) }()
	if _, err := control(processor, runProcessor, 0); err != nil {
		return 0, err
	}
	return binary.NativeEndian.Uint32(state[exitReasonOffset:]), nil
}

// control makes an ioctl whose argument is a number. Go's own signals interrupt it.
func control(fd int, request, argument uintptr) (int, error) {
	for {
		result, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, argument)
		if errno == 0 {
			return int(result), nil
		} else if errno != unix.EINTR {
			return 0, errno
		}
	}
}
