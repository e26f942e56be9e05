package machine

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"colod/coordinator/config"
	"colod/internal/util/atomicfile"
	"colod/qmp"
)

// This file finds the UEFI firmware for a VM, and keeps the file of its UEFI variables on this
// host. The firmware stores its settings in those variables, such as the boot entries.

// Variables returns the path of the VM's UEFI variables on this host; "" for a VM without UEFI.
func Variables(p *config.Pair, stateDir string) string {
	switch {
	case !p.VM.UEFI():
		return ""
	case p.VM.NVRAM != "":
		return p.VM.NVRAM
	}
	return filepath.Join(stateDir, "nvram", p.Name+".fd")
}

// VariablesSize returns the size of the VM's UEFI variables on this host in bytes; 0 if there are
// none.
func VariablesSize(p *config.Pair, stateDir string) int64 {
	if st, err := os.Stat(Variables(p, stateDir)); err == nil {
		return st.Size()
	}
	return 0
}

// SyncVariables writes the file of a VM's UEFI variables to the disk within a second of each
// change, until quit is closed. QEMU does not flush it, except at a primary's checkpoints.
func SyncVariables(path string, quit <-chan struct{}) {
	t := time.NewTicker(time.Second)
	defer t.Stop()
	syncChanges(path, t.C, quit, atomicfile.SyncFiles)
}

// syncChanges calls sync after each tick at which the file has changed. It compares the content,
// because a secondary's QEMU rewrites the file at each checkpoint.
func syncChanges(path string, tick <-chan time.Time, quit <-chan struct{}, sync func(...string) error) {
	var synced []byte
	for ended := false; !ended; {
		select {
		case <-tick:
		case <-quit:
			ended = true
		}
		// After an error the next tick tries again, and the kernel writes the file eventually
		// anyway.
		if now, err := os.ReadFile(path); err == nil && !bytes.Equal(now, synced) && sync(path) == nil {
			synced = now
		}
	}
}

// FindFirmware finds the UEFI firmware that fits the VM's variables, and its template of empty
// variables. It returns nil for a VM that boots by BIOS.
func FindFirmware(p *config.Pair, stateDir string) (*qmp.Firmware, error) {
	if !p.VM.UEFI() {
		return nil, nil
	}
	size := p.VM.Variables // that of the primary or the snapshot from which QEMU continues
	if size == 0 {
		size = VariablesSize(p, stateDir)
	}
	return qmp.FindFirmware(size)
}

// prepareFirmware makes this host's file of UEFI variables ready for a QEMU that is about to be
// launched.
func prepareFirmware(p *config.Pair, stateDir string) (*qmp.Firmware, error) {
	f, err := FindFirmware(p, stateDir)
	if f == nil || err != nil {
		return nil, err
	}
	template, path := f.Variables, Variables(p, stateDir)
	f.Variables = path
	st, err := os.Stat(path)
	switch {
	// The file exists, and can stay. p.VM.Variables is set only if QEMU continues from the memory
	// of the primary or of a snapshot. A file of another size is then replaced by the template.
	case err == nil && (p.VM.Variables == 0 || st.Size() == p.VM.Variables):
		return f, nil
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("UEFI variables: %w", err)
	}
	data, err := os.ReadFile(template)
	if err == nil {
		err = atomicfile.MkdirAll(filepath.Dir(path), 0o700)
	}
	if err == nil {
		err = atomicfile.Replace(path, data)
	}
	if err != nil {
		return nil, fmt.Errorf("make the file of the UEFI variables: %w", err)
	}
	return f, nil
}

// Prepare makes the files ready that a QEMU needs for its launch, and returns QEMU's configuration.
func Prepare(p *config.Pair, dir, stateDir string, accel qmp.Accel) (qmp.QEMUConfig, error) {
	c := QEMUConfig(p, dir, accel)
	var err error
	c.Firmware, err = prepareFirmware(p, stateDir)
	return c, err
}
