package coordinator

import (
	"cmp"
	"context"
	"net"
	"path/filepath"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/health/events"
	"colod/coordinator/health/timeline"
	"colod/coordinator/peer"
)

// sharedTimeline keeps the timeline, the site's list of notable events, equal on all hosts. A new
// entry is sent to the connected hosts at once. A host that has missed entries finds a different
// digest in another host's facts, and fetches that host's list.
type sharedTimeline struct {
	node    *Node
	book    *events.Book
	differs chan string // hosts to fetch from
}

func openTimeline(n *Node) *sharedTimeline {
	t := &sharedTimeline{node: n, differs: make(chan string, 16)}
	var err error
	t.book, err = events.OpenBook(filepath.Join(n.cfg.StateDir, "events", "timeline"), n.cfg.Node, func(e timeline.Entry) {
		for _, host := range n.peers() {
			n.Send(host, peer.NodeItself, events.MessageKind, e)
		}
	})
	if err != nil {
		n.log.Error().Err(err).Msg("the timeline cannot be read, and new entries may not be kept")
	}
	return t
}

// takeEntry adds a new entry that another host has sent.
func (t *sharedTimeline) takeEntry(from string, body []byte) {
	e, err := events.DecodeEntry(body)
	if err != nil {
		t.node.log.Warn().Err(err).Str("peer", from).Msg("message of the other host refused")
		return
	}
	t.book.Merge(e)
}

// compareDigest makes catchUp fetch another host's list if its digest differs.
func (t *sharedTimeline) compareDigest(from, digest string) {
	if digest != t.book.Digest() {
		select {
		case t.differs <- from:
		default: // the host's next facts have the digest again
		}
	}
}

// catchUp fetches the lists that differ, until the daemon ends.
func (t *sharedTimeline) catchUp() {
	for {
		select {
		case <-t.node.ctx.Done():
			return
		case host := <-t.differs:
			list, err := events.FetchEntries(t.node.ctx, func(ctx context.Context) (net.Conn, error) { return t.node.DialAPI(ctx, host) })
			if err != nil {
				t.node.log.Debug().Err(err).Str("peer", host).Msg("cannot fetch the timeline of the other host")
			}
			t.book.Merge(list.Entries...)
		}
	}
}

// recordChange records the settings that were changed through this host. Their values contain no
// secrets.
func (t *sharedTimeline) recordChange(vm string, changed []api.Setting) {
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
		t.book.Record(time.Now(), timeline.Fact{Kind: timeline.Configured, VM: vm, Detail: strings.Join(all, ", ")})
	}
}

// recordReload records the edits of this host's configuration file that were applied.
func (t *sharedTimeline) recordReload(changes []api.ConfigChange) {
	for _, c := range changes {
		if c.Applied && c.Kind == api.ConfigChanged && len(c.Keys) > 0 {
			detail := strings.Join(c.Keys, ", ") + " (in the file on host " + t.node.cfg.Node + ")"
			t.book.Record(time.Now(), timeline.Fact{Kind: timeline.Configured, VM: c.Pair, Detail: detail})
		}
	}
}

// findNewestBackup returns a VM's newest successful backup, or nil. Besides the timeline it uses
// the VM's status, which may name a regular backup that the timeline lacks.
func (t *sharedTimeline) findNewestBackup(st *api.PairStatus) *api.BackupOutcome {
	// A backup from before a deletion belongs to an earlier VM of this name.
	e := t.book.FindLast(func(e *timeline.Entry) bool {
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

// Timeline gives the API server the timeline.
func (n *Node) Timeline() *events.Book { return n.timeline.book }

// driverNetwork is the Node as a driver sees it.
type driverNetwork struct{ *Node }

func (n driverNetwork) Record(now time.Time, f timeline.Fact) { n.timeline.book.Record(now, f) }

// HasLeft reports whether the timeline says that the host's daemon was stopped in order.
func (n driverNetwork) HasLeft(host string) bool {
	return n.timeline.findPresence(host).Kind == timeline.HostStopped
}

// FindLastHeartbeat returns when a lost host answered last, or the zero time. It may wait for the
// heartbeat process.
func (n driverNetwork) FindLastHeartbeat(host string) (last time.Time) {
	if n.hb == nil {
		return last
	}
	paths := n.hb.Paths(host)
	now := time.Now()
	for _, p := range paths {
		// Heartbeats still arrive, so only the host's connection is lost.
		if p.LastHeard >= 0 && p.LastHeard < n.cfg.Heartbeat.Timeout.D()/2 {
			return time.Time{}
		}
		if at := now.Add(-p.LastHeard); p.LastHeard >= 0 && at.After(last) {
			last = at
		}
	}
	return last
}
