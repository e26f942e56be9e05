package driver

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"uuid"

	"colod/internal/hardware"
	"colod/internal/util/statefile"
)

// This file keeps the VM generation ID, for a VM whose vm.args have the device for one. The
// operating system in the VM reads the ID to notice that it was set back, as to a snapshot. The ID
// has nothing to do with the generation of the ownership record.
//
// The ID changes whenever the VM is set back, and otherwise stays the same on whichever host the VM
// starts. The primary's host draws a new ID, and each secondary gets it as a trait (traits.go).
// Both hosts store it, so a host that has the VM's present disks also has its present ID.
//
// A needless change costs the guest some work, but a missing one can corrupt its data. So in doubt
// the ID changes.

const generationIDKind = "colod-generation-id-1"

// keptGenerationID is the content of the ID's file.
type keptGenerationID struct {
	// Configured is the ID in vm.args that Present replaces. If an administrator writes another ID
	// there, that one counts.
	Configured string `json:"configured"`
	Present    string `json:"present"`
}

func (d *Driver) generationIDPath() string { return filepath.Join(d.state, "generation-id") }

// storeGenerationID makes id the VM's generation ID on this host; "" stands for the configured one.
// Nothing is stored for a VM that has no ID, or gets a new one at each start.
func (d *Driver) storeGenerationID(id string) error {
	configured, _ := hardware.FindGenerationID(d.cfg.VM.Args)
	if configured == "" {
		return nil
	}
	if err := statefile.Write(d.generationIDPath(), generationIDKind, keptGenerationID{configured, cmp.Or(id, configured)}); err != nil {
		return fmt.Errorf("store the VM's generation ID: %w", err)
	}
	return nil
}

// renewGenerationID gives the VM a new generation ID from its next start.
func (d *Driver) renewGenerationID() error { return d.storeGenerationID(uuid.NewV4().String()) }

// followGenerationID stores the ID of a primary on another host, or one that was just drawn. A
// failure does not keep the VM from running.
func (d *Driver) followGenerationID(id string) {
	if err := d.storeGenerationID(id); err != nil {
		d.log.Warn().Err(err).Msg("the VM gets another generation ID at its next start on this host")
	}
}

// chooseGenerationID returns the generation ID for a primary that starts now, or "" if the VM has
// none. isSetBack says that the VM starts from disks that may be outdated.
func (d *Driver) chooseGenerationID(isSetBack bool) string {
	configured, hasDevice := hardware.FindGenerationID(d.cfg.VM.Args)
	if !hasDevice {
		return ""
	}
	var kept keptGenerationID
	err := statefile.Read(d.generationIDPath(), generationIDKind, &kept)
	isUnreadable := err != nil && !errors.Is(err, fs.ErrNotExist)
	switch {
	case configured == "", isSetBack, isUnreadable:
		// Without a configured ID, each copy's QEMU would draw an ID of its own.
		id := uuid.NewV4().String()
		d.followGenerationID(id)
		return id
	case kept.Configured == configured:
		return kept.Present
	}
	return configured
}
