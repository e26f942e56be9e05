// Package witnessaddr stores the new address of a witness that has moved since a host's colod.yaml
// was written. The address cannot be a setting of the site, because the site's settings need the
// witness.
package witnessaddr

import (
	"path/filepath"
	"slices"

	"colod/coordinator/config"
	"colod/internal/util/statefile"
)

// The file in state_dir. STORED FORMAT.
const (
	fileName = "arbiter.address"
	fileKind = "colod-witness-address-1"
)

// move replaces each of the former endpoints by the present one.
type move struct {
	Former  []string `json:"former"`
	Present string   `json:"present"`
}

// readMove returns an empty move if the file is missing or damaged. The host then uses the
// configured address, and its status reports that this address does not answer.
func readMove(stateDir string) (m move) {
	if statefile.Read(filepath.Join(stateDir, fileName), fileKind, &m) != nil {
		return move{}
	}
	return m
}

// Save notes that the witness has left one endpoint for another.
func Save(stateDir, from, to string) error {
	m := readMove(stateDir)
	former := slices.DeleteFunc(append(m.Former, from), func(e string) bool { return e == to })
	slices.Sort(former)
	return statefile.Write(filepath.Join(stateDir, fileName), fileKind, move{slices.Compact(former), to})
}

// Follow returns the configuration with the witness's present endpoint.
func Follow(c *config.Config) *config.Config {
	if c.Arbiter.Etcd == nil || len(c.Arbiter.Etcd.Endpoints) != 1 {
		return c
	}
	m := readMove(c.StateDir)
	if !slices.Contains(m.Former, c.Arbiter.Etcd.Endpoints[0]) {
		return c
	}
	moved, etcd := *c, *c.Arbiter.Etcd
	moved.Arbiter.Etcd, etcd.Endpoints = &etcd, []string{m.Present}
	return &moved
}
