package statedir

import (
	"path/filepath"

	"colod/coordinator/pair/identity"
	"colod/internal/util/statefile"
)

// The name and the kind of the file that has the history of a VM's disks. The VM's driver writes it.
const (
	HistoryFile = "history"
	HistoryKind = "colod-history-1"
)

// ReadHistory returns the saved history of a VM's disks on this host.
func ReadHistory(stateDir, vm string) (h identity.History, err error) {
	err = statefile.Read(filepath.Join(stateDir, "pairs", vm, HistoryFile), HistoryKind, &h)
	return h, err
}
