package events

import (
	"cmp"
	"context"
	"path/filepath"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/health/timeline"
	"colod/coordinator/peer"
)

// Shared keeps the timeline, the site's list of notable events, equal on all hosts. A new entry is
// sent to the connected hosts at once. A host that has missed entries finds a different digest in
// the message that another host sends regularly (its "facts"), and fetches that host's list.
type Shared struct {
	*Book
	peers     *peer.Set
	aliveFile string // see aliveEvery
	log       zerolog.Logger
	ctx       context.Context // ends with the daemon
	differs   chan string     // hosts to fetch from
}

// OpenShared opens the timeline that this host has stored in its state directory. A timeline that
// cannot be read is only logged. ctx ends with the daemon.
func OpenShared(ctx context.Context, stateDir, host string, peers *peer.Set, log zerolog.Logger) *Shared {
	book, err := OpenBook(filepath.Join(stateDir, "events", "timeline"), host, func(e timeline.Entry) {
		for _, to := range peers.Names() {
			peers.Send(to, peer.HostItself, MessageKind, e)
		}
	})
	if err != nil {
		log.Error().Err(err).Msg("the timeline cannot be read, and new entries may not be kept")
	}
	return &Shared{Book: book, peers: peers, aliveFile: filepath.Join(stateDir, "events", "alive"), log: log, ctx: ctx, differs: make(chan string, 16)}
}

// TakeEntry adds a new entry that another host has sent.
func (t *Shared) TakeEntry(from string, body []byte) {
	e, err := DecodeEntry(body)
	if err != nil {
		t.log.Warn().Err(err).Str("peer", from).Msg("message of the other host refused")
		return
	}
	t.Merge(e)
}

// CompareDigest makes CatchUp fetch another host's list if its digest differs.
func (t *Shared) CompareDigest(from, digest string) {
	if digest != t.Digest() {
		select {
		case t.differs <- from:
		default: // the host's next facts have the digest again
		}
	}
}

// CatchUp fetches the lists that differ, until the daemon ends.
func (t *Shared) CatchUp() {
	for {
		select {
		case <-t.ctx.Done():
			return
		case host := <-t.differs:
			list, err := fetchEntries(t.ctx, t.peers.API(host))
			if err != nil {
				t.log.Debug().Err(err).Str("peer", host).Msg("cannot fetch the timeline of the other host")
			}
			t.Merge(list.Entries...)
		}
	}
}

// RecordChange records the settings that were changed through this host. Their values contain no
// secrets.
func (t *Shared) RecordChange(vm string, changed []api.Setting) {
	var all []string
	for _, s := range changed {
		text := s.Key + "=" + cmp.Or(s.Value, `""`)
		if name, isToken := strings.CutPrefix(s.Key, "api.tokens."); isToken && s.Value == "" && !strings.Contains(name, ":") {
			text = "the token " + name + " was revoked"
		}
		if s.Pending {
			text += " (from its next start)"
		}
		all = append(all, text)
	}
	if len(all) > 0 {
		t.Record(time.Now(), timeline.Fact{Kind: timeline.Configured, VM: vm, Detail: strings.Join(all, ", ")})
	}
}

// RecordReload records the edits of this host's configuration file that were applied.
func (t *Shared) RecordReload(changes []api.ConfigChange) {
	for _, c := range changes {
		if c.Applied && c.Kind == api.ConfigChanged && len(c.Keys) > 0 {
			detail := strings.Join(c.Keys, ", ") + " (in the file on host " + t.host + ")"
			t.Record(time.Now(), timeline.Fact{Kind: timeline.Configured, VM: c.Pair, Detail: detail})
		}
	}
}

// FindNewestBackup returns a VM's newest successful backup, or nil. Besides the timeline it uses
// the VM's status, which may name a regular backup that the timeline lacks.
func (t *Shared) FindNewestBackup(st *api.PairStatus) *api.BackupOutcome {
	// A backup from before a deletion belongs to an earlier VM of this name.
	e := t.FindLast(func(e *timeline.Entry) bool {
		return e.VM == st.Pair && (e.Kind == timeline.BackedUp || e.Kind == timeline.Deleted)
	})
	if b := st.LastBackup; b != nil && b.Error == "" && b.Time.After(e.Time) {
		return b
	}
	if e.Kind != timeline.BackedUp {
		return nil
	}
	return &api.BackupOutcome{Time: e.Time, Node: e.Host, Path: e.Path}
}
