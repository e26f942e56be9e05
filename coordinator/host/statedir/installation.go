package statedir

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"

	"colod/coordinator/pair/identity"
	"colod/internal/util/statefile"
)

// This file stores the identity of this host's installation, and the list of machines that are
// known to have been replaced. The identity tells a host from another machine with the same name.

const (
	idKind       = "colod-installation-1"
	replacedKind = "colod-replaced-hosts-1"
	idLength     = 12 // 60 random bits
)

// installationMu orders the changes of the files, which all VMs of a host share.
var installationMu sync.Mutex

// LocateInstallation returns the file that holds the identity.
func LocateInstallation(stateDir string) string { return filepath.Join(stateDir, "installation.id") }

func replacedPath(stateDir string) string { return filepath.Join(stateDir, "replaced-hosts") }

// LoadInstallation returns the identity, and makes one if there is none. A damaged file counts as
// none.
func LoadInstallation(stateDir string) (string, error) {
	installationMu.Lock()
	defer installationMu.Unlock()
	var id string
	err := statefile.Read(LocateInstallation(stateDir), idKind, &id)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, statefile.ErrUnusable) {
		id = rand.Text()[:idLength]
		err = statefile.Write(LocateInstallation(stateDir), idKind, id)
	}
	if err != nil {
		return "", fmt.Errorf("load the identity of this installation: %w", err)
	}
	return id, nil
}

// ListReplaced returns the machines that were replaced. If the file cannot be read there are none,
// until the next ownership record names them again.
func ListReplaced(stateDir string) (machines []identity.Machine) {
	if statefile.Read(replacedPath(stateDir), replacedKind, &machines) != nil {
		return nil
	}
	return machines
}

// AddReplaced saves that machines were replaced.
func AddReplaced(stateDir string, machines []identity.Machine) error {
	installationMu.Lock()
	defer installationMu.Unlock()
	all := ListReplaced(stateDir)
	known := len(all)
	for _, m := range machines {
		if !slices.Contains(all, m) {
			all = append(all, m)
		}
	}
	if len(all) == known {
		return nil
	}
	return statefile.Write(replacedPath(stateDir), replacedKind, all)
}

// Installation is this machine's name and identity, with its state directory.
type Installation struct {
	identity.Machine
	StateDir string
}

// OpenInstallation returns this machine's Installation. Without a usable state directory it has no
// identity, and the VMs' drivers report that.
func OpenInstallation(stateDir, name string) Installation {
	id, _ := LoadInstallation(stateDir)
	return Installation{identity.Machine{Name: name, Installation: id}, stateDir}
}

// CheckReplaced returns an error if another machine has taken the name of this one.
func (s Installation) CheckReplaced() error {
	if slices.Contains(ListReplaced(s.StateDir), s.Machine) {
		return errors.New(identity.ExplainReplaced(s.Name, LocateInstallation(s.StateDir)))
	}
	return nil
}

// Admit returns why this machine must not work with the one that answers as host.
func (s Installation) Admit(host, installation string) error {
	if slices.Contains(ListReplaced(s.StateDir), identity.Machine{Name: host, Installation: installation}) {
		return fmt.Errorf("the machine that answers as %s was replaced by another one of that name: switch it off, or see colod status there", host)
	}
	return s.CheckReplaced()
}
