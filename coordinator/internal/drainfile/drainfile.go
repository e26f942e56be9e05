// Package drainfile keeps the state of a drained host over restarts of colod and of the host.
package drainfile

import (
	"errors"
	"io/fs"
	"path/filepath"

	"colod/coordinator/statefile"
	"colod/internal/util/drain"
	"colod/internal/util/wiretext"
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

// CheckStart returns why this host would not start a VM again that is shut down now.
func CheckStart(stateDir, host string) error {
	if s, _ := Read(stateDir); s.Drained { // with an error it is not drained
		return errors.New(wiretext.ExplainDrained(host))
	}
	return nil
}

// Write stores the state. An empty one removes the file.
func Write(stateDir string, s drain.State) error {
	if !s.Drained && len(s.Primaries)+len(s.Secondaries) == 0 {
		return statefile.Remove(filepath.Join(stateDir, name))
	}
	return statefile.Write(filepath.Join(stateDir, name), kind, s)
}
