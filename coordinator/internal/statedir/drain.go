package statedir

import (
	"errors"
	"io/fs"
	"path/filepath"
	"sync"

	"colod/coordinator/statefile"
	"colod/internal/site/hostapi"
	"colod/internal/wiretext"
)

// This file keeps the state of a drained host over restarts of colod and of the host.

const (
	name      = "drain"
	drainKind = "colod-drain-1"
)

// A host with a full or failing disk is the one that most needs a drain. So a state that cannot be
// written counts for as long as colod runs.
var (
	drainMu sync.Mutex
	unsaved = map[string]hostapi.DrainState{} // by state_dir
)

// ReadDrain returns the present state, and tries again to write one that is not saved. A host without the
// file is not drained, nor is one with an error.
func ReadDrain(stateDir string) (hostapi.DrainState, error) {
	drainMu.Lock()
	defer drainMu.Unlock()
	if s, is := unsaved[stateDir]; is {
		return keep(stateDir, s), nil
	}
	var s hostapi.DrainState
	if err := statefile.Read(filepath.Join(stateDir, name), drainKind, &s); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return hostapi.DrainState{}, err
	}
	return s, nil
}

// CheckUndrained returns why this host would not start a VM again that is shut down now.
func CheckUndrained(stateDir, host string) error {
	if s, _ := ReadDrain(stateDir); s.Drained { // with an error it is not drained
		return errors.New(wiretext.ExplainDrained(host))
	}
	return nil
}

// SetDrain makes s the present state. The result says if it is not saved.
func SetDrain(stateDir string, s hostapi.DrainState) hostapi.DrainState {
	drainMu.Lock()
	defer drainMu.Unlock()
	return keep(stateDir, s)
}

func keep(stateDir string, s hostapi.DrainState) hostapi.DrainState {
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
		return statefile.Remove(filepath.Join(stateDir, name))
	}
	return statefile.Write(filepath.Join(stateDir, name), drainKind, s)
}
