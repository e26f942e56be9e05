package backup

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/site"
)

// This file supplies what a backup holds besides the disks: the VM's description, which is its
// configuration, the variables of its UEFI firmware, and its small CD images. backup.go has the
// backup itself.

// Describe returns the VM's description for a backup, without its UEFI variables.
func (k *Backups) Describe() (*api.BackupMachine, error) {
	p := site.ReadLive(k.Ctx, k.Config)
	text, err := config.EncodePair(p)
	return &api.BackupMachine{Config: string(text), Description: p.Description}, err
}

// Machine returns what the backup with this ID contains besides the disks: the VM's description,
// its UEFI variables and its small CD images.
func (k *Backups) Machine(id string) (*api.BackupMachine, error) {
	if _, err := k.findBackup(id); err != nil {
		return nil, err
	}
	m, err := k.Describe()
	if err == nil && k.Layout.VariablesPath != "" {
		if m.Variables, err = readSettled(k.Layout.VariablesPath); err != nil {
			return nil, fmt.Errorf("read the VM's UEFI variables: %w", err)
		}
	}
	m.CDROMs = readSmallCDs(site.ReadLive(k.Ctx, k.Config).CDROMs, api.MaxVariables-len(m.Variables))
	return m, err
}

// readSmallCDs returns the CD images that fit into room bytes together. An image that cannot be
// read is left out like a large one, because the disks need their backup in any case.
func readSmallCDs(paths []string, room int) map[string][]byte {
	all := map[string][]byte{}
	for _, path := range paths {
		if st, err := os.Stat(path); err != nil || !st.Mode().IsRegular() || st.Size() > int64(room) {
			continue
		}
		if data, err := os.ReadFile(path); err == nil && len(data) > 0 {
			all[path], room = data, room-len(data)
		}
	}
	return all
}

// readSettled reads a file until two reads in a row are equal. The firmware survives a power cut
// between two of its writes, but not a file that mixes two moments.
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
