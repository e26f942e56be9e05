package site

import (
	"path/filepath"
	"slices"

	"colod/coordinator/config"
	"colod/internal/util/statefile"
)

// This file stores the new address of a witness that has moved since a host's colod.yaml was
// written. The address cannot be a setting of the site, because the site's settings need the
// witness.

// The file in state_dir. STORED FORMAT.
const (
	witnessAddressFile = "arbiter.address"
	witnessAddressKind = "colod-witness-address-1"
)

// witnessMove replaces each of the former endpoints by the present one.
type witnessMove struct {
	Former  []string `json:"former"`
	Present string   `json:"present"`
}

// readWitnessMove returns an empty move if the file is missing or damaged. The host then uses the
// configured address, and its status reports that this address does not answer.
func readWitnessMove(stateDir string) (m witnessMove) {
	if statefile.Read(filepath.Join(stateDir, witnessAddressFile), witnessAddressKind, &m) != nil {
		return witnessMove{}
	}
	return m
}

// SaveWitnessAddress notes that the witness has left one endpoint for another.
func SaveWitnessAddress(stateDir, from, to string) error {
	m := readWitnessMove(stateDir)
	former := slices.DeleteFunc(append(m.Former, from), func(e string) bool { return e == to })
	slices.Sort(former)
	return statefile.Write(filepath.Join(stateDir, witnessAddressFile), witnessAddressKind, witnessMove{slices.Compact(former), to})
}

// FollowWitness returns the configuration with the witness's present endpoint.
func FollowWitness(c *config.Config) *config.Config {
	if c.Arbiter.Etcd == nil || len(c.Arbiter.Etcd.Endpoints) != 1 {
		return c
	}
	m := readWitnessMove(c.StateDir)
	if !slices.Contains(m.Former, c.Arbiter.Etcd.Endpoints[0]) {
		return c
	}
	moved, etcd := *c, *c.Arbiter.Etcd
	moved.Arbiter.Etcd, etcd.Endpoints = &etcd, []string{m.Present}
	return &moved
}
