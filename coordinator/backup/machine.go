package backup

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/internal/settings"
)

// Describe is the guest's description, without its UEFI variables.
func (k *Backups) Describe() (*api.BackupMachine, error) {
	text, err := config.EncodePair(settings.ReadLive(k.Ctx, k.Config))
	return &api.BackupMachine{Config: string(text)}, err
}

// Machine is what belongs into the backup with this ID besides the disks.
func (k *Backups) Machine(id string) (*api.BackupMachine, error) {
	if _, err := k.named(id); err != nil {
		return nil, err
	}
	m, err := k.Describe()
	if err == nil && k.Layout.VariablesPath != "" {
		if m.Variables, err = readSettled(k.Layout.VariablesPath); err != nil {
			return nil, fmt.Errorf("read the VM's UEFI variables: %w", err)
		}
	}
	return m, err
}

// readSettled reads a file until it is the same twice. The firmware survives a power cut between
// two of its writes, but not a mixture of two moments.
func readSettled(path string) ([]byte, error) {
	var last []byte
	for range 100 {
		now, err := os.ReadFile(path)
		if err != nil || bytes.Equal(now, last) {
			return now, err
		}
		last = now
	}
	return nil, errors.New("the VM keeps changing them")
}
