package site

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/witness"
	"colod/internal/util/statefile"
)

// This file lets a host get a lost copy of the description back from the witness. The witness's
// copy is sealed, and the keys that open it were in the lost file. So a second file has the keys
// too.
//
// The description is the data that all hosts of the site share (description.go). "Sealed" means
// encrypted, and "keys" are the secret keys for that. The witness's copy has one sealed part per
// key (state.go). The Keeper holds this host's copy (keeper.go).

const keysKind = "colod-site-keys-1"

func makeKeysPath(c *config.Config) string { return filepath.Join(c.StateDir, "site-keys") }

// recoverKeys adds the keys of the second file to a state that was just read, and makes a new key
// if there is none. unread is the error of that read. recoverKeys reports whether the host has had
// a description, and could not read it.
func (s *state) recoverKeys(c *config.Config, unread error) (wasLost bool) {
	vms, _ := os.ReadDir(filepath.Join(c.StateDir, "pairs")) // a new host has none
	// A state without keys was missing. That is a loss only if the host has had VMs.
	wasLost = unread != nil || len(s.Keys) == 0 && len(vms) > 0
	var copied map[string][]byte
	if statefile.Read(makeKeysPath(c), keysKind, &copied) == nil {
		s.Keys = cloneMap(s.Keys)
		maps.Copy(s.Keys, copied)
	}
	if len(s.Keys) == 0 {
		s.Keys, s.Lost = makeKey(time.Now()), wasLost
	}
	return wasLost
}

// copyKeys writes the second file, unless it is up to date. A key that was made after a loss is not
// copied, because the next start would mistake it for the lost key. The caller holds k.mu.
func (k *Keeper) copyKeys() {
	// A state without sources has never sealed anything (see saveKeys), so its key needs no copy.
	if keys := k.state.Keys; !k.state.Lost && len(k.state.Sources) > 0 && k.copied != len(keys) && statefile.Write(makeKeysPath(k.file), keysKind, keys) == nil {
		k.copied = len(keys)
	}
}

// WasUnread reports whether Open found the host's description missing or damaged.
func (k *Keeper) WasUnread() bool { return k.unread }

// IsLost reports whether the witness may hold settings of this host for which the host has lost the
// key. It never waits.
func (k *Keeper) IsLost() bool { return k.published.Load().Lost }

// CatchUp merges the witness's description into this host's copy. Unlike Commit, it does not wait
// for a change that is under way, and it works with a full disk.
func (k *Keeper) CatchUp(ctx context.Context, a witness.SiteKeeper) error {
	_, own := k.Look()
	data, err := a.ReadSite(ctx)
	if err == nil {
		k.learnEnvelope(data, own.Keys)
	}
	return err
}

// learnEnvelope is openEnvelope, and merges the result into this host's copy. A part that stays
// sealed belongs to another group of hosts, or is this host's lost description. The loss ends when
// no part stays sealed, or when another host has given its keys. A sealed part then belongs to
// another group.
func (k *Keeper) learnEnvelope(data []byte, keys map[string][]byte) (held Description, rest envelope) {
	held, rest = openEnvelope(data, keys)
	k.remember(func(s *state) {
		s.Description = Merge(s.Description, held)
		s.Lost = s.Lost && len(rest.Sealed) > 0 && len(keys) == 1
	})
	return held, rest
}
