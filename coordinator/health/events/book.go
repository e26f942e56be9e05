package events

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"sync"
	"time"

	"colod/coordinator/health/timeline"
	"colod/internal/util/history"
	"colod/internal/util/termsafe"
)

// This file keeps a host's copy of the timeline. Entries never change, and each host keeps the
// newest ones of all hosts, so hosts that have exchanged their entries have the same list.
//
// The timeline is the list of events that colod events shows. An entry may sum up earlier ones, as
// "restarted" sums up "stopped" and "started". The earlier entries stay in the book, and are only
// left out of the list for people.

const (
	// MessageKind is the name of the message in which a host sends a new entry to the others.
	MessageKind = "timeline-entry"

	maxEntries = 4000
	maxText    = 3000    // bytes; all entries together fit into one answer between hosts
	maxOrder   = 1 << 53 // JavaScript's integers end here
)

// Book is this host's copy of the timeline. It is safe for use by many goroutines. Record waits
// neither for the disk nor for the network.
type Book struct {
	host string
	send func(timeline.Entry) // to the connected hosts

	mu      sync.Mutex
	store   *history.Store[timeline.Entry] // nil after Close; its methods accept nil
	entries []timeline.Entry               // sorted by compareEntries
	digest  uint64                         // the XOR of the hashes of all entries' IDs
	// completed returns the entries for people. It is nil if nobody has asked since the last entry.
	completed func() []timeline.Entry
}

// OpenBook reads the book in dir. The book works even after an error, but its entries may then be
// lost when colod ends.
func OpenBook(dir, host string, send func(timeline.Entry)) (*Book, error) {
	b := &Book{host: host, send: send}
	store, err := history.Open[timeline.Entry](dir, history.Options{})
	if err == nil {
		err = store.Read(func(e timeline.Entry) bool { b.insert(e); return true })
	}
	b.store = store
	return b, err
}

// Close writes the queued entries to the disk.
func (b *Book) Close() error {
	b.mu.Lock()
	store := b.store
	b.store = nil
	b.mu.Unlock()
	return store.Close()
}

func compareEntries(a, b timeline.Entry) int {
	return cmp.Or(cmp.Compare(a.Order, b.Order), cmp.Compare(a.ID, b.ID))
}

func hashEntry(e timeline.Entry) uint64 {
	h := fnv.New64a()
	h.Write([]byte(e.ID))
	return h.Sum64()
}

func checkEntry(e timeline.Entry) error {
	size := len(e.ID) + len(e.Host) + len(e.VM) + len(e.Kind) + len(e.Cause) + len(e.Level) + len(e.What) + len(e.Rest) + len(e.About) + len(e.Path)
	for _, id := range slices.Concat(e.Replaces, e.Pruned) {
		size += len(id) + 1
	}
	// An entry needs an ID and a text, an order and a year that JSON can carry, and a bounded size.
	if e.ID == "" || e.What == "" || e.Order <= 0 || e.Order > maxOrder || e.Time.Year() < 0 || e.Time.Year() > 9999 || size > maxText {
		return errors.New("an entry of the timeline is incomplete or too large")
	}
	return nil
}

// DecodeEntry reads an entry that another host has sent.
func DecodeEntry(body []byte) (timeline.Entry, error) {
	var e timeline.Entry
	if err := json.Unmarshal(body, &e); err != nil {
		return e, fmt.Errorf("read an entry of the timeline: %w", err)
	}
	e.Time = e.Time.UTC()
	return e, checkEntry(e)
}

// insert adds an entry and stores it, unless it is known, invalid, or older than all entries of a
// full book.
func (b *Book) insert(e timeline.Entry) {
	i, known := slices.BinarySearchFunc(b.entries, e, compareEntries)
	if known || checkEntry(e) != nil || i == 0 && len(b.entries) == maxEntries {
		return
	}
	b.entries, b.completed = slices.Insert(b.entries, i, e), nil
	b.digest ^= hashEntry(e)
	if len(b.entries) > maxEntries {
		b.digest ^= hashEntry(b.entries[0])
		b.entries = b.entries[1:]
	}
	b.store.Add(e)
}

// Record makes an entry of something that this host has done or noticed, and sends it to the other
// hosts. at is when it happened, which may be in the past.
func (b *Book) Record(at time.Time, f timeline.Fact) {
	e := timeline.Describe(f)
	e.ID, e.Host, e.Time, e.Order = rand.Text()[:16], b.host, at.UTC(), max(at.UnixMicro(), 1)
	e.What = termsafe.Line(e.What)
	e.Path = termsafe.Cut(e.Path, maxText/3)
	// Pruned lists the old backups that were deleted. Shorten that list until the entry fits.
	for checkEntry(e) != nil && len(e.Pruned) > 0 {
		e.Pruned = e.Pruned[1:]
	}
	b.mu.Lock()
	// before gets the VM's last two entries, newest first. SumUp needs no more, because its longest
	// sequence is stopped, rolled back, started. A note between these steps must not break it.
	var before []timeline.Entry
	for i := len(b.entries) - 1; i >= 0 && len(before) < 2; i-- {
		if b.entries[i].VM == e.VM && b.entries[i].Kind != timeline.Note {
			before = append(before, b.entries[i])
		}
	}
	// The loss of a host or of the witness is noticed only some time later. Its entry is sorted in
	// at the time of the loss, so it need not follow the newest entry. About names the host or the
	// witness that has gone or returned.
	isBackdated := e.VM == "" && e.About != "" && e.Kind != timeline.HostStopped
	// Find the newest entry that e must follow, whatever the hosts' clocks say. Usually that is the
	// newest of all. A backdated entry must follow only the last loss or return of the same host or
	// witness, and any entry from a clock that is ahead, whose time says nothing about the order.
	for _, last := range slices.Backward(b.entries) {
		if !isBackdated || last.About == e.About && last.VM == "" || last.Time.After(time.Now()) {
			e.Order = min(max(e.Order, last.Order+1), maxOrder)
			break
		}
	}
	// If e ends a restart, a rollback or a deletion, it gets the IDs of the steps that it sums up.
	e = timeline.SumUp(e, before)
	b.insert(e)
	b.mu.Unlock()
	b.send(e)
}

// Merge adds the entries of another host.
func (b *Book) Merge(entries ...timeline.Entry) {
	queued := 0
	for _, e := range entries {
		b.mu.Lock()
		before, store := b.digest, b.store
		b.insert(e)
		if b.digest != before {
			queued++
		}
		b.mu.Unlock()
		if queued == mergeBatch {
			queued = 0
			// Read waits for the store's writer, whose queue is short.
			_ = store.Read(func(timeline.Entry) bool { return false })
		}
	}
}

// mergeBatch is how many entries Merge adds before it lets the disk catch up.
const mergeBatch = 256

// Digest is equal on hosts that have the same entries.
func (b *Book) Digest() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return formatDigest(b.digest)
}

func formatDigest(digest uint64) string { return fmt.Sprintf("%016x", digest) }

// FindLast returns the newest entry that matches, or an empty one.
func (b *Book) FindLast(matches func(*timeline.Entry) bool) timeline.Entry {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := len(b.entries) - 1; i >= 0; i-- {
		if matches(&b.entries[i]) {
			return b.entries[i]
		}
	}
	return timeline.Entry{}
}

// All returns every entry, also the replaced ones.
func (b *Book) All() timeline.List {
	b.mu.Lock()
	defer b.mu.Unlock()
	return timeline.List{Digest: formatDigest(b.digest), Entries: append([]timeline.Entry{}, b.entries...)}
}

// complete returns all entries for people. Each open web page asks every second, so its callers
// share them until the next entry arrives.
func (b *Book) complete() timeline.List {
	b.mu.Lock()
	if b.completed == nil {
		all := slices.Clone(b.entries)
		// Complete adds the lengths of outages, and merges what several hosts have noticed.
		b.completed = sync.OnceValue(func() []timeline.Entry { return slices.Clip(timeline.Complete(all)) })
	}
	digest, completed := b.digest, b.completed
	b.mu.Unlock()
	return timeline.List{Digest: formatDigest(digest), Entries: completed()}
}

// Select returns the entries for people: those since a time, of one VM if it is named. The caller
// must not change them.
func (b *Book) Select(vm string, since time.Time) timeline.List {
	list := b.complete()
	all := list.Entries
	list.LastOutage = timeline.FindLastOutage(all, vm)
	for i := range all {
		if e := &all[i]; e.IsTakeover() && (vm == "" || e.VM == vm) {
			list.LastTakeover = e
		}
	}
	// The same host's takeovers of other VMs within a minute count as part of the last takeover.
	if last := list.LastTakeover; last != nil && vm == "" {
		for _, e := range all {
			if e.IsTakeover() && e.VM != last.VM && e.Host == last.Host && last.Time.Sub(e.Time).Abs() < time.Minute {
				list.MovedAlong = append(list.MovedAlong, e)
			}
		}
	}
	isUnwanted := func(e timeline.Entry) bool { return vm != "" && e.VM != vm || e.Time.Before(since) }
	if len(all) == 0 || slices.ContainsFunc(all, isUnwanted) {
		list.Entries = []timeline.Entry{}
		for _, e := range all {
			if !isUnwanted(e) {
				list.Entries = append(list.Entries, e)
			}
		}
	}
	return list
}
