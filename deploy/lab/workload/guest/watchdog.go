package guest

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Registers of the watchdog device i6300esb (Intel 6300ESB I/O Controller Hub Datasheet, chapter
// 16). The kernel for virtual machines has no driver for it.
const (
	esbConfig  = 0x60 // in the PCI configuration: what follows the first and the second stage
	esbLock    = 0x68 // ... and whether it runs
	esbTimer1  = 0x00 // in its memory
	esbTimer2  = 0x04
	esbReload  = 0x0c
	esbSeconds = 1 << 10 // of a timer's value, about
)

// startWatchdog serves POST /watchdog in the lab's VM. It starts the VM's watchdog device and never
// feeds it, so the device fires as if the VM had hung.
func startWatchdog(w http.ResponseWriter, _ *http.Request) {
	if err := armWatchdog(2 * time.Second); err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	text(w, "the watchdog runs")
}

func armWatchdog(stage time.Duration) error {
	devices, err := filepath.Glob("/sys/bus/pci/devices/*")
	if err != nil {
		return err
	}
	for _, dir := range devices {
		if id, err := os.ReadFile(filepath.Join(dir, "device")); err == nil && strings.TrimSpace(string(id)) == "0x25ab" {
			return armWatchdogAt(dir, stage)
		}
	}
	return errors.New("this machine has no watchdog device")
}

func armWatchdogAt(dir string, stage time.Duration) error {
	fail := func(err error) error { return fmt.Errorf("start the watchdog device: %w", err) }
	if err := os.WriteFile(filepath.Join(dir, "enable"), []byte("1"), 0); err != nil {
		return fail(err)
	}
	config, err := os.OpenFile(filepath.Join(dir, "config"), os.O_RDWR, 0)
	if err != nil {
		return fail(err)
	}
	defer config.Close()
	memory, err := os.OpenFile(filepath.Join(dir, "resource0"), os.O_RDWR, 0)
	if err != nil {
		return fail(err)
	}
	defer memory.Close()
	regs, err := unix.Mmap(int(memory.Fd()), 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return fail(err)
	}
	defer unix.Munmap(regs)
	set := func(at int, value uint32) { // each change has to be announced
		store((*uint16)(unsafe.Pointer(&regs[esbReload])), 0x80)
		store((*uint16)(unsafe.Pointer(&regs[esbReload])), 0x86)
		store((*uint32)(unsafe.Pointer(&regs[at])), value)
	}
	if _, err := config.WriteAt([]byte{0x03, 0x00}, esbConfig); err != nil { // no interrupt, then a reset
		return fail(err)
	}
	ticks := uint32(stage.Seconds() * esbSeconds)
	set(esbTimer1, ticks)
	set(esbTimer2, ticks)
	if _, err := config.WriteAt([]byte{0x02}, esbLock); err != nil {
		return fail(err)
	}
	return nil
}

// store writes to a device: each value has to get there, in one piece.
//
//go:noinline
func store[T uint16 | uint32](to *T, value T) { *to = value }
