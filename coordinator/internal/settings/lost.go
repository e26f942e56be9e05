package settings

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"time"

	"colod/coordinator/arbiter"
	"colod/coordinator/config"
	"colod/coordinator/statefile"
)

// A host whose copy of the description is lost gets it back from the arbiter. The keys that open it
// there were in the lost file, so a second file has them too.

const keysKind = "colod-site-keys-1"

func makeKeysPath(c *config.Config) string { return filepath.Join(c.StateDir, "site-keys") }

// recoverKeys adds the keys of the second file to a state that was just read, and makes one if there
// is none. It reports whether the host has had a description, and could not read it.
func (s *state) recoverKeys(c *config.Config, unread error) (wasLost bool) {
	pairs, _ := os.ReadDir(filepath.Join(c.StateDir, "pairs")) // a new host has none
	wasLost = unread != nil || len(s.Keys) == 0 && len(pairs) > 0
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
// copied: it would pass for the lost one. The caller holds k.mu.
func (k *Keeper) copyKeys() {
	if keys := k.state.Keys; !k.state.Lost && len(k.state.Sources) > 0 && k.copied != len(keys) && statefile.Write(makeKeysPath(k.file), keysKind, keys) == nil {
		k.copied = len(keys)
	}
}

// WasUnread reports whether Open found the host's description missing or damaged.
func (k *Keeper) WasUnread() bool { return k.unread }

// IsLost reports whether the arbiter may hold settings of this host that it has no key for. It never waits.
func (k *Keeper) IsLost() bool { return k.published.Load().Lost }

// CatchUp takes in what the arbiter has. Unlike Commit it waits for no change, and needs no disk.
func (k *Keeper) CatchUp(ctx context.Context, a arbiter.SiteKeeper) error {
	_, own := k.Look()
	data, err := a.ReadSite(ctx)
	if err == nil {
		k.learnEnvelope(data, own.Keys)
	}
	return err
}

// learnEnvelope is openEnvelope, and takes the result in. What stays sealed is that of another group
// of hosts, or the lost description. Once another host has given its keys, it is the former.
func (k *Keeper) learnEnvelope(data []byte, keys map[string][]byte) (held Description, rest envelope) {
	held, rest = openEnvelope(data, keys)
	k.remember(func(s *state) {
		s.Description = Merge(s.Description, held)
		s.Lost = s.Lost && len(rest.Sealed) > 0 && len(keys) == 1
	})
	return held, rest
}
