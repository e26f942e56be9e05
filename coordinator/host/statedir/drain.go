package statedir

import (
	"errors"
	"io/fs"
	"path/filepath"
	"sync"

	"colod/coordinator/pair"
	"colod/coordinator/site/hostapi"
	"colod/internal/util/statefile"
)

// This file keeps the state of a drained host over restarts of colod and of the host.
//
// A host is drained when an operator has had its VMs moved away, as for maintenance. It then starts
// no VM until the drain is ended.

const (
	drainFile = "drain"
	drainKind = "colod-drain-1"
)

// A host with a full or failing disk is the one that most needs a drain. So a state that cannot be
// written is kept in memory, and applies for as long as colod runs.
var (
	drainMu sync.Mutex
	unsaved = map[string]hostapi.DrainState{} // by state_dir
)

// ReadDrain returns the current state, and tries again to write a state that is not saved. A host
// counts as not drained if the file is missing or cannot be read.
func ReadDrain(stateDir string) (hostapi.DrainState, error) {
	drainMu.Lock()
	defer drainMu.Unlock()
	if s, is := unsaved[stateDir]; is {
		return storeDrain(stateDir, s), nil
	}
	var s hostapi.DrainState
	if err := statefile.Read(filepath.Join(stateDir, drainFile), drainKind, &s); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return hostapi.DrainState{}, err
	}
	return s, nil
}

// CheckUndrained returns an error if this host is drained, and so would not start a VM again that
// is shut down now.
func CheckUndrained(stateDir, host string) error {
	if s, _ := ReadDrain(stateDir); s.Drained { // with an error it is not drained
		return errors.New(pair.ExplainDrained(host))
	}
	return nil
}

// SetDrain makes s the current state. The field Unsaved of the result says why it could not be
// written, if so.
func SetDrain(stateDir string, s hostapi.DrainState) hostapi.DrainState {
	drainMu.Lock()
	defer drainMu.Unlock()
	return storeDrain(stateDir, s)
}

// storeDrain writes the state, or keeps it in memory if that fails. The caller holds drainMu.
func storeDrain(stateDir string, s hostapi.DrainState) hostapi.DrainState {
	s.Unsaved = ""
	delete(unsaved, stateDir)
	if err := WriteDrain(stateDir, s); err != nil {
		s.Unsaved = err.Error()
		unsaved[stateDir] = s
	}
	return s
}

// WriteDrain stores the state. An empty one removes the file.
func WriteDrain(stateDir string, s hostapi.DrainState) error {
	if !s.Drained && len(s.Primaries)+len(s.Secondaries) == 0 {
		return statefile.Remove(filepath.Join(stateDir, drainFile))
	}
	return statefile.Write(filepath.Join(stateDir, drainFile), drainKind, s)
}
