package coordinator

import (
	"cmp"
	"context"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/internal/events"
	"colod/coordinator/peer"
	"colod/internal/site/health/timeline"
)

// sharedTimeline keeps the timeline equal on all hosts. A new entry is sent to the connected hosts at
// once. A host that has missed some sees another digest in a peer's facts, and fetches the peer's list.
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
			n.Send(host, peer.NodeItself, events.MessageKind, e) // earlier releases ignore it
		}
	})
	if err != nil {
		n.log.Error().Err(err).Msg("the timeline cannot be read, and new entries may not be kept")
	}
	return t
}

// takeEntry takes a new entry of another host.
func (t *sharedTimeline) takeEntry(from string, body []byte) {
	e, err := events.DecodeEntry(body)
	if err != nil {
		t.node.log.Warn().Err(err).Str("peer", from).Msg("message of the other host refused")
		return
	}
	t.book.Merge(e)
}

// compareDigest has the other host's list fetched if it differs. Earlier releases send no digest.
func (t *sharedTimeline) compareDigest(from, digest string) {
	if digest != "" && digest != t.book.Digest() {
		select {
		case t.differs <- from:
		default: // its next facts have the digest again
		}
	}
}

// catchUp fetches the lists that differ, until the node ends.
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

// recordChange tells of settings that were changed on this host. Their values have no secrets.
func (t *sharedTimeline) recordChange(vm string, changed []api.Setting) {
	var all []string
	for _, s := range changed {
		text := s.Key + "=" + cmp.Or(s.Value, `""`)
		if s.Pending {
			text += " (from its next start)"
		}
		all = append(all, text)
	}
	if len(all) > 0 {
		t.book.Record(time.Now(), timeline.Fact{Kind: timeline.Configured, VM: vm, Detail: strings.Join(all, ", ")})
	}
}

// recordReload tells of the edits of this host's file that were applied.
func (t *sharedTimeline) recordReload(changes []api.ConfigChange) {
	for _, c := range changes {
		if c.Applied && c.Kind == api.ConfigChanged && len(c.Keys) > 0 {
			detail := strings.Join(c.Keys, ", ") + " (in the file on host " + t.node.cfg.Node + ")"
			t.book.Record(time.Now(), timeline.Fact{Kind: timeline.Configured, VM: c.Pair, Detail: detail})
		}
	}
}

// findNewestBackup also knows the regular backups that an earlier release has made.
func (t *sharedTimeline) findNewestBackup(st *api.PairStatus) *api.BackupOutcome {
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

// Timeline is for the server.
func (n guardedNode) Timeline() *events.Book { return n.timeline.book }

// driverNetwork is the node as a driver sees it. It keeps these methods out of the exported ones of Node.
type driverNetwork struct{ *Node }

func (n driverNetwork) Record(now time.Time, f timeline.Fact) { n.timeline.book.Record(now, f) }

func (n driverNetwork) HasLeft(host string) bool {
	return n.timeline.findPresence(host).Kind == timeline.HostStopped
}

func (n driverNetwork) IsSilent(host string) bool {
	e := n.Peer(host)
	return e != nil && !slices.Contains(e.Answers, events.Offer)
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
		if p.LastHeard >= 0 && p.LastHeard < n.cfg.Heartbeat.Timeout.D()/2 { // only its connection is lost
			return time.Time{}
		}
		if at := now.Add(-p.LastHeard); p.LastHeard >= 0 && at.After(last) {
			last = at
		}
	}
	return last
}
