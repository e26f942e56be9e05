// Package drainfile keeps the state of a drained host over restarts of colod and of the host.
package drainfile

import (
	"errors"
	"io/fs"
	"path/filepath"

	"colod/coordinator/statefile"
	"colod/internal/util/drain"
)

const (
	name = "drain"
	kind = "colod-drain-1"
)

// Read returns the stored state. A host without the file is not drained, nor is one with an error.
func Read(stateDir string) (drain.State, error) {
	var s drain.State
	if err := statefile.Read(filepath.Join(stateDir, name), kind, &s); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return drain.State{}, err
	}
	return s, nil
}

// Write stores the state. An empty one removes the file.
func Write(stateDir string, s drain.State) error {
	if !s.Drained && len(s.Primaries)+len(s.Secondaries) == 0 {
		return statefile.Remove(filepath.Join(stateDir, name))
	}
	return statefile.Write(filepath.Join(stateDir, name), kind, s)
}
