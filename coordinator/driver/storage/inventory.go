package storage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver/storage/images"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/statedir"
	"colod/internal/util/statefile"
	"colod/qmp/disk"
)

// This file gives access to the inventory: the list of a VM's data that may exist only on this
// host. It has the images that were kept from being overwritten, the snapshots that no other host
// has, and local backups. An images.Book makes the list. The findings are the stored results of
// comparing both hosts' disks (verify.go).

// NoteBackup takes the outcome of this host's last regular backup of the VM, which may be nil.
func (k *Disks) NoteBackup(o *api.BackupOutcome) {
	if k != nil && o != nil && o.Error == "" && o.Path != "" {
		k.Book.NoteBackups(filepath.Dir(o.Path))
	}
}

func openInventory(l *disk.Layout, host string) *images.Book {
	book := images.OpenInventory(l, host)
	var f findings
	book.NoteDifference(statefile.Read(locateFindings(l), findingsKind, &f) == nil && f.concerns(host))
	return book
}

// ListInventory returns what only this host may have of a VM that no driver serves.
func ListInventory(l *disk.Layout, host string) []api.KeptImage {
	return openInventory(l, host).ListInventory()
}

// ListHostInventory returns what only this host may have of all VMs that it has had. It needs no
// daemon, and no configuration of the VMs.
func ListHostInventory(cfg *config.Config) (all []api.KeptImage) {
	root := machine.Disks(&config.Pair{}, cfg.StateDir).Dir
	vms, _ := os.ReadDir(root) // a host that never had a VM has no such directory
	for _, vm := range vms {
		book := openInventory(&disk.Layout{Dir: filepath.Join(root, vm.Name())}, cfg.Node)
		// The site may not know of such writes, for example if its witness was restored.
		history, err := statedir.ReadHistory(cfg.StateDir, vm.Name())
		isUnknown := err != nil && !errors.Is(err, fs.ErrNotExist) // a deleted VM has no history
		ledger, err := book.Layout.Ledger()
		mayHaveTakenOver := err != nil || ledger.Promoted
		if isUnknown || history.IsHeadOnlyOn(cfg.Node) || mayHaveTakenOver {
			book.NoteNewest()
		}
		if mayHaveTakenOver {
			all = append(all, api.KeptImage{Kind: api.KeptNewest, Host: cfg.Node, Path: book.Layout.Dir,
				Reason: "the overlays there may have writes from after a takeover, which the images lack"})
		}
		book.FindBackups(cfg.Backup.To, vm.Name())
		all = slices.Concat(all, book.ListInventory(), book.ListSnapshotPlaces())
	}
	return all
}
