// Package drainfile keeps the state of a drained host over restarts of colod and of the host.
package drainfile

import (
	"errors"
	"io/fs"
	"path/filepath"
	"sync"

	"colod/coordinator/statefile"
	"colod/internal/util/drain"
	"colod/internal/wiretext"
)

const (
	name = "drain"
	kind = "colod-drain-1"
)

// A host with a full or failing disk is the one that most needs a drain. So a state that cannot be
// written counts for as long as colod runs.
var (
	mu      sync.Mutex
	unsaved = map[string]drain.State{} // by state_dir
)

// Read returns the present state, and tries again to write one that is not saved. A host without the
// file is not drained, nor is one with an error.
func Read(stateDir string) (drain.State, error) {
	mu.Lock()
	defer mu.Unlock()
	if s, is := unsaved[stateDir]; is {
		return keep(stateDir, s), nil
	}
	var s drain.State
	if err := statefile.Read(filepath.Join(stateDir, name), kind, &s); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return drain.State{}, err
	}
	return s, nil
}

// CheckStart returns why this host would not start a VM again that is shut down now.
func CheckStart(stateDir, host string) error {
	if s, _ := Read(stateDir); s.Drained { // with an error it is not drained
		return errors.New(wiretext.ExplainDrained(host))
	}
	return nil
}

// Set makes s the present state. The result says if it is not saved.
func Set(stateDir string, s drain.State) drain.State {
	mu.Lock()
	defer mu.Unlock()
	return keep(stateDir, s)
}

func keep(stateDir string, s drain.State) drain.State {
	s.Unsaved = ""
	delete(unsaved, stateDir)
	if err := Write(stateDir, s); err != nil {
		s.Unsaved = err.Error()
		unsaved[stateDir] = s
	}
	return s
}

// Write stores the state. An empty one removes the file.
func Write(stateDir string, s drain.State) error {
	if !s.Drained && len(s.Primaries)+len(s.Secondaries) == 0 {
		return statefile.Remove(filepath.Join(stateDir, name))
	}
	return statefile.Write(filepath.Join(stateDir, name), kind, s)
}
