package site

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/witness"
	"colod/internal/util/statefile"
	"colod/internal/vmid"
)

// This file has the Keeper. The description is the data that all hosts of the site share: see
// description.go. The witness holds it "sealed", which means encrypted. In this file, "keys" are
// the secret keys for that, and not the keys of the configuration. A host's "sources" say for each
// VM whether its entry came from the host's file or from the description.

// Keeper holds a host's copy of the description, stores it on the disk, and changes it through the
// witness. The witness orders the changes of all hosts by compare-and-swap: see Commit. A Keeper is
// safe for use by many goroutines.
type Keeper struct {
	committing sync.Mutex // one change at a time; it may wait for the witness
	settled    settled    // guarded by committing

	mu     sync.Mutex
	file   *config.Config
	state  state // its maps are replaced, never changed
	digest atomic.Pointer[string]

	unread  bool // Open found the stored description missing or damaged
	unsaved bool // the disk lacks something that was learned; guarded by mu
	copied  int  // how many keys the second file has (see lost.go); guarded by mu

	identities atomic.Pointer[map[string]*vmid.VMIdentity] // of state, by VM
	// published is a copy of state for callers that must not wait while the state is written to the
	// disk, such as the worker of a takeover.
	published atomic.Pointer[state]
}

// settled records the witness's data, the description and the file at a moment when they agreed.
// While none of them has changed, Commit has nothing to catch up with.
type settled struct {
	data, digest string
	file         *config.Config
	sources      string
}

// Open reads the description that this host has stored. After an error the Keeper is still usable:
// it has an empty description, and catches up like a new host.
func Open(file *config.Config) (*Keeper, error) {
	s, err := readState(file)
	k := &Keeper{file: file, unread: s.recoverKeys(file, err)}
	k.take(s)
	return k, err
}

// take makes s the present state. The caller holds k.mu, unless the Keeper is not shared yet.
func (k *Keeper) take(s state) {
	text, _ := json.Marshal(s.Shared) // maps are written in order
	sum := sha256.Sum256(text)
	digest := hex.EncodeToString(sum[:12])
	k.state = s
	k.published.Store(&s)
	identities := s.Description.listIdentities()
	k.identities.Store(&identities)
	k.digest.Store(&digest)
}

// Digest returns a hash that is equal on two hosts with the same description and the same keys.
func (k *Keeper) Digest() string { return *k.digest.Load() }

// Look returns the present facts of this host, and its description with the keys that seal it.
func (k *Keeper) Look() (*Host, Shared) {
	k.mu.Lock()
	file, s := k.file, k.state
	k.mu.Unlock()
	return newHost(file, s.Sources, s.Accepted), s.Shared
}

// Description returns the same description as Look, but never waits.
func (k *Keeper) Description() Description { return k.published.Load().Description }

// update writes the state to the disk if edit changes it, and only then uses it.
func (k *Keeper) update(edit func(*state)) error { return k.change(edit, true) }

// remember is update for data that the witness or another host has too. A full disk must not keep a
// VM from its settings, so the new state is used even if the write fails. A later call writes it.
func (k *Keeper) remember(edit func(*state)) { _ = k.change(edit, false) }

// change implements update, with mustSave, and remember, without.
func (k *Keeper) change(edit func(*state), mustSave bool) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	s := k.state
	s.Keys, s.Sources, s.Cleaned = cloneMap(s.Keys), cloneMap(s.Sources), cloneMap(s.Cleaned)
	edit(&s)
	was := &k.state
	// same says that the edit has changed nothing. Keys are only ever added, so their count tells.
	same := Equal(s.Description, was.Description) && len(s.Keys) == len(was.Keys) && maps.Equal(s.Sources, was.Sources) && maps.Equal(s.Cleaned, was.Cleaned) && s.Lost == was.Lost
	if same && !k.unsaved {
		k.copyKeys()
		return nil
	}
	packed, err := pack(s)
	if err == nil {
		err = statefile.Write(StateFile(k.file), stateKind, packed)
	}
	// If the write was only the retry of an earlier one, its failure is not this caller's error.
	if err != nil && mustSave && !same {
		return fmt.Errorf("keep the description of the site: %w", err)
	}
	k.unsaved = err != nil
	k.take(s)
	k.copyKeys()
	return nil
}

func cloneMap[V any](m map[string]V) map[string]V {
	out := map[string]V{}
	maps.Copy(out, m)
	return out
}

// Learn merges another host's description and keys into this host's copy.
func (k *Keeper) Learn(other Shared) {
	k.remember(func(s *state) {
		for name, key := range other.Keys {
			if s.Keys[name] == nil && len(key) == keySize {
				s.Keys[name] = key
			}
		}
		s.Description = Merge(s.Description, other.Description)
	})
}

// NoteInherited records that this host serves these VMs without an entry in its file. The host then
// keeps serving them, even if no other host describes them any more.
func (k *Keeper) NoteInherited(vms []string) error {
	return k.update(func(s *state) {
		for _, name := range vms {
			s.Sources[name] = FromSite
		}
	})
}

// BeginCleaning reports whether this host still has to delete the images of a removed VM. done
// records that they were deleted, so that later files with the same paths are safe from this
// removal.
func (k *Keeper) BeginCleaning(vm string, r Removal) (due bool, done func() error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return r.Images && k.state.Cleaned[vm] != r.Revision, func() error {
		return k.update(func(s *state) { s.Cleaned[vm] = r.Revision })
	}
}

// UseFile replaces the host's file without a change of the description.
func (k *Keeper) UseFile(file *config.Config) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.file = file
}

// Edit is one change of the description.
type Edit struct {
	By    string         // the author
	File  *config.Config // the host's file, if it was read again; else nil
	Share bool           // the edits of File become settings
	// Do makes the change, and may be nil. It is called again if another host was faster.
	Do func(h *Host, c *Change) error
}

// Draft returns the change that an edit makes of base, and the host as it is afterwards. It stores
// nothing. The change also records the host's file, and its revision is higher than the given one.
func (k *Keeper) Draft(e Edit, base Description, revision uint64) (*Host, *Change, error) {
	h, _ := k.Look()
	now := time.Now().UTC()
	c := BeginChange(base, Entry{Revision: makeRevision(max(revision, base.Revision()), now), Time: now, Host: h.File.Node, By: e.By})
	// Record the file that the host has run with, and then the file that was read again, if any. To
	// record a file is to copy its entries into the description. Only the differences between these
	// two files are shared as edits, which means that they become settings for all hosts.
	for _, file := range []*config.Config{h.File, e.File} {
		if file == nil {
			continue
		}
		h = newHost(file, h.Sources, h.Accepted)
		if err := h.Record(c, e.Share && file == e.File); err != nil {
			return nil, nil, err
		}
		// Update the sources: forget the VMs without a recorded entry, and note those of this file.
		// An entry of the kind filed is the description's copy of what a host's file says about a
		// VM. The name "" stands for the keys of the whole site, which belong to no VM.
		h.Sources = cloneMap(h.Sources)
		maps.DeleteFunc(h.Sources, func(vm string, _ Source) bool {
			_, is := c.get(filed, file.Node, vm)
			return !is || h.findSource(c.Description, vm) == ""
		})
		h.Sources[""] = FromFile
		for _, p := range file.Pairs {
			if h.findOwn(c.Description, p.Name) != nil {
				h.Sources[p.Name] = FromFile
			}
		}
	}
	if e.Do != nil {
		if err := e.Do(h, c); err != nil {
			return nil, nil, err
		}
		// A setting may have settled a conflict.
		if err := h.Record(c, false); err != nil {
			return nil, nil, err
		}
	}
	// Drop the settings that all hosts' files have by now. Then give each new VM the mark that
	// tells it from an earlier VM of the same name, and drop the marks of VMs that have left the
	// site.
	c.Tidy()
	c.settleIdentities()
	return h, c, nil
}

// WitnessError is the error of a change for which the witness could not be read or written.
type WitnessError struct{ Err error }

func (e *WitnessError) Error() string {
	if witness.Unknown(e.Err) && errors.Is(e.Err, errSwap) {
		return fmt.Sprintf("the witness has not confirmed the change, which may still take effect: see colod site when it answers again (%v)", e.Err)
	}
	return fmt.Sprintf("nothing was changed, because the witness orders all changes and does not answer: %v", e.Err)
}

func (e *WitnessError) Unwrap() error { return e.Err }

// errSwap marks a failed write to the witness, as opposed to a failed read.
var errSwap = errors.New("write")

// Commit catches up with the witness, records the host's file, and carries out the edit. When it
// returns without an error, the witness and this host's disk have the change. If the witness lacks
// a part of the description, as a new witness does, Commit writes that too. limit bounds each
// request to the witness.
func (k *Keeper) Commit(ctx context.Context, a witness.SiteKeeper, limit time.Duration, e Edit) error {
	k.committing.Lock()
	defer k.committing.Unlock()
	reading, cancel := context.WithTimeout(ctx, limit)
	data, err := a.ReadSite(reading)
	cancel()
	if err != nil {
		return &WitnessError{err}
	}
	for {
		digest := k.Digest()
		before, own := k.Look()
		now := settled{string(data), digest, before.File, fmt.Sprint(before.Sources)}
		if e.Do == nil && e.File == nil && now == k.settled {
			return k.update(func(*state) {}) // retry a write to the disk that has failed
		}
		// atWitness is the description that the witness has. rest has the parts of the witness's
		// data for which this host has no key. They are written back unchanged.
		atWitness, rest := k.learnEnvelope(data, own.Keys)
		h, c, err := k.Draft(e, Merge(own.Description, atWitness), rest.Revision)
		if err != nil {
			return err
		}
		if !Equal(c.Description, atWitness) {
			if err := k.saveKeys(); err != nil {
				return err
			}
			next, err := sealEnvelope(c.Description, own.Keys, rest)
			if err != nil {
				return err
			}
			writing, cancel := context.WithTimeout(ctx, limit)
			data, err = a.SwapSite(writing, data, next)
			cancel()
			if err != nil {
				return &WitnessError{fmt.Errorf("%w: %w", errSwap, err)}
			}
			// SwapSite has returned what the witness holds now. The swap has succeeded if that is
			// next, or if it contains this change.
			if after, _ := openEnvelope(data, own.Keys); !bytes.Equal(data, next) && !c.isIn(after) {
				continue // another host was faster: make the change again on top of its change
			}
		}
		err = k.update(func(s *state) {
			s.Description = Merge(s.Description, c.Description)
			for vm, source := range s.Sources {
				if _, is := s.Description.get(filed, h.File.Node, vm); is && h.Sources[vm] == "" && source == FromSite {
					// NoteInherited has added this VM since Draft read the sources.
					h.Sources[vm] = source
				}
			}
			s.Sources = h.Sources
			maps.DeleteFunc(s.Cleaned, func(vm string, _ uint64) bool { return !s.Description.awaitsCleaning(h.File.Node, vm) })
		})
		if e.File != nil {
			k.UseFile(e.File)
		}
		// Neither the witness nor this host had anything to learn, so the next call can return
		// early.
		if err == nil && e.Do == nil && Equal(c.Description, atWitness) && Equal(own.Description, atWitness) {
			k.settled = now
		}
		return err
	}
}

// saveKeys makes sure that the disk has the first key before anything is sealed with it. A new
// host's state has no sources yet, so the placeholder source forces a write.
func (k *Keeper) saveKeys() error {
	return k.update(func(s *state) {
		if len(s.Sources) == 0 {
			s.Sources[""] = ""
		}
	})
}
