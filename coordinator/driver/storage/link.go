package storage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"colod/coordinator/pair/identity"
	"colod/internal/util/termsafe"
	"colod/qmp/disk"
	"colod/qmp/disk/activitylog"
)

// This file has the protocol for the disks between the two hosts of a session, which is one period
// of replication (session.go). The primary's host makes all connections, and the secondary's host
// serves them. Around each copy they hold a "talk": a short exchange of JSON messages about their
// images.
//
// The messages use these terms:
//   - A trail says when a host's images were last equal to another host's (trail.go).
//   - The activity log says where a primary has written since the last round, which is a flush of
//     both hosts' images (rounds.go).
//   - A crosscheck compares images whose records cannot prove that they may be overwritten
//     (crosscheck.go).
//   - Former images are those that the secondary's host has renamed to make way for the copy.
//   - The origin is the trail of the images from which the VM was booted (doubt.go).
//
// The secondary's host notes a copy in two places: in the ledger (k.layout), which says whether a
// VM may start from the images, and in their records (k.Book), which say what they descend from.

// A connection for the disks begins with one byte that says what it carries.
const (
	forTalk  byte = 'T' // the talk: messages of the two hosts about their images
	forData  byte = 'D' // one NBD connection
	forSums  byte = 'S' // digests of what the images hold
	forSaved byte = 'P' // one request about the VM's snapshots
	forRound byte = 'R' // one request to flush the images
)

// Serve serves a connection that the session's other host has made, on the connection's goroutine.
func (k *Disks) Serve(ctx context.Context, conn net.Conn, s *Session) error {
	var what [1]byte
	if _, err := io.ReadFull(conn, what[:]); err != nil {
		return fmt.Errorf("read what the disk connection is for: %w", err)
	}
	if err := conn.SetDeadline(time.Time{}); err != nil {
		return err
	}
	switch what[0] {
	case forData:
		stream := s.Stream()
		if stream == nil {
			return errors.New("the disks are not offered yet")
		}
		return stream.Join(ctx, s.flow.WatchReads(conn), k.sock(s))
	case forTalk:
		return k.answer(ctx, conn, s)
	case forRound:
		return k.answerRound(ctx, conn, s)
	case forSaved:
		return k.answerSaved(ctx, conn, s)
	case forSums:
		answering.Add(1)
		defer answering.Add(-1)
		defer conn.Close()
		defer context.AfterFunc(s.Ctx, func() { conn.Close() })()
		defer context.AfterFunc(ctx, func() { conn.Close() })()
		return k.layout.AnswerDigests(ctx, conn, k.sock(s), s.Key("sums"))
	}
	return fmt.Errorf("disk connection for %q is not known", what[:])
}

// word is one message of the talk, sent as a JSON object. The hosts send in turns. The secondary's
// host begins with an offer that describes its images. The primary's host announces the copy, and
// later reports that the images are equal. The comment of each field names its sender.
type word struct {
	Offer *disk.Offer `json:"offer,omitempty"` // secondary, first
	Copy  string      `json:"copy,omitempty"`  // primary: "all" or "changes"
	Equal bool        `json:"equal,omitempty"` // primary: the images are equal
	// Keep is sent by the primary, with Equal: the former images are needed until both hosts have
	// the same snapshots.
	Keep bool `json:"keep,omitempty"`
	// Spare is sent by the primary: nothing was written to the images, and nothing will be.
	Spare bool   `json:"spare,omitempty"`
	Done  bool   `json:"done,omitempty"`  // secondary: the message is carried out and noted
	Error string `json:"error,omitempty"` // secondary: why it cannot carry the message out

	// Rounds is sent by the secondary, with the offer, and is always true: it answers forRound.
	Rounds   bool        `json:"rounds,omitempty"`
	Trail    *disk.Trail `json:"trail,omitempty"`     // secondary, with the offer
	WantsLog bool        `json:"wants_log,omitempty"` // primary, with Copy: send Activity
	// Activity is sent by the secondary, in reply: the file of its trail's activity log.
	Activity []byte `json:"activity,omitempty"`
	// Round is sent by the primary, on forRound: the round to note after the flush, or 0 for none.
	Round uint64 `json:"round,omitempty"`
	// Unlogged is sent by the primary, on forRound: its activity log has failed.
	Unlogged bool `json:"unlogged,omitempty"`
	// Probe is sent by the primary, on forRound: probe the disks (stall.go). The secondary repeats
	// it when they have responded.
	Probe bool `json:"probe,omitempty"`
	// Reserve is sent by the primary, on forRound: a regular comparison is to run for as long as
	// this connection is open. The secondary replies with Busy if its host takes part in another.
	Reserve bool `json:"reserve,omitempty"`
	Busy    bool `json:"busy,omitempty"`
	// Origin is sent by the primary, with Equal: see findUncheckedOrigin.
	Origin origin `json:"origin,omitzero"`

	// Crosscheck is sent by the secondary, with the offer and its Activity: the disks that must
	// pass a crosscheck, and where each may differ.
	Crosscheck activitylog.Terms `json:"crosscheck,omitempty"`
	// Crosschecked is sent by the primary, with Copy: the crosscheck has passed.
	Crosschecked bool `json:"crosschecked,omitempty"`
	// Differs is sent by the primary, in place of Copy: the crosscheck has failed.
	Differs bool `json:"differs,omitempty"`

	Clock   int64 `json:"clock_ns,omitempty"`   // both, on forRound: the sender's wall clock
	Written int64 `json:"written_ns,omitempty"` // secondary, with Trail: see trail.Written
}

// maxTalk bounds what one side reads from the other, in bytes.
const (
	maxTalk     = 8 << 20
	maxActivity = maxTalk / 2 // the log of 30 TiB
)

// talker is one side of the talk.
type talker struct {
	conn net.Conn
	in   *json.Decoder
	out  *json.Encoder
	stop func() bool // keeps the session's end from closing conn

	offer  disk.Offer // what the other side has offered; set by listen
	keep   bool       // the other host is to keep its former images for longer than the copy takes
	origin origin     // the origin that the other host is to inherit

	trail    *disk.Trail       // of its images; set by listen
	written  int64             // the field Written of that trail; set by listen
	activity []byte            // its activity log; set by begin, or by listen for a crosscheck
	terms    activitylog.Terms // of the crosscheck that it asks for; set by listen
}

func newTalker(conn net.Conn, s *Session) *talker {
	return &talker{
		conn: conn, in: json.NewDecoder(io.LimitReader(conn, maxTalk)), out: json.NewEncoder(conn),
		stop: context.AfterFunc(s.Ctx, func() { conn.Close() }),
	}
}

func (t *talker) close() {
	t.stop()
	t.conn.Close()
}

func (t *talker) send(w word) error {
	_ = t.conn.SetWriteDeadline(time.Now().Add(sendTimeout))
	return t.out.Encode(w)
}

// receive waits for a message. With limit 0 there is no timeout, and only the session's end
// interrupts the wait.
func (t *talker) receive(limit time.Duration) (w word, err error) {
	var at time.Time
	if limit > 0 {
		at = time.Now().Add(limit)
	}
	_ = t.conn.SetReadDeadline(at)
	if err := t.in.Decode(&w); err != nil {
		return w, err
	}
	if w.Error != "" {
		return w, fmt.Errorf("the other host cannot do it: %s", w.Error)
	}
	return w, nil
}

const (
	sendTimeout = 5 * time.Second
	noteTimeout = 30 * time.Second // for a note that the other host writes to its disk
)

// talk begins a talk with the session's other host.
func (s *Session) talk(ctx context.Context) (*talker, error) {
	conn, err := s.connect(ctx, forTalk)
	if err != nil {
		return nil, err
	}
	return newTalker(conn, s), nil
}

// listen receives the other host's offer.
func (t *talker) listen() error {
	w, err := t.receive(noteTimeout)
	if err != nil {
		return err
	}
	if w.Offer == nil {
		return errors.New("the other host did not describe its images")
	}
	t.offer, t.trail, t.written = *w.Offer, w.Trail, w.Written
	t.terms, t.activity = w.Crosscheck, w.Activity
	return nil
}

// begin answers the offer by announcing what is copied. If only changes are copied, since is the
// session since which they were made. Otherwise it is "". knows reports whether QEMU has recorded
// all changes since a session.
func (t *talker) begin(knows func(base string) (bool, error)) (since string, err error) {
	what := "all"
	if yes, err := knows(t.offer.Base); err != nil {
		return "", err
	} else if yes {
		what, since = "changes", t.offer.Base
	}
	// Only the primary of the trail's session has an activity log.
	if err := t.send(word{Copy: what, Crosschecked: t.terms != nil, WantsLog: t.trail != nil && t.trail.Primary}); err != nil {
		return "", err
	}
	w, err := t.receive(noteTimeout)
	if err == nil && !w.Done {
		err = errors.New("the other host did not agree")
	}
	t.activity = w.Activity
	return since, err
}

// equal reports that the images are equal, and waits until the other host has noted that.
func (t *talker) equal() error {
	if err := t.send(word{Equal: true, Keep: t.keep, Origin: t.origin}); err != nil {
		return fmt.Errorf("report that the disks are equal: %w", err)
	}
	w, err := t.receive(noteTimeout)
	if err == nil && !w.Done {
		err = errors.New("the other host did not agree")
	}
	if err != nil {
		return fmt.Errorf("report that the disks are equal: %w", err)
	}
	return nil
}

// spare reports that the copy has not written the other host's images, and waits until that host
// has noted it. Errors are ignored.
func (t *talker) spare() {
	if t.send(word{Spare: true}) == nil {
		_, _ = t.receive(noteTimeout)
	}
}

// flushEvery is the time between two flushes of images that are being copied. These flushes keep
// the last one short, for which the primary's host waits.
const flushEvery = 10 * time.Second

// keepFlushed has the images here written out to the disk from time to time. The returned function
// ends that, and flushes them once more.
func (k *Disks) keepFlushed(ctx context.Context, s *Session) (last func() error) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		t := time.NewTicker(flushEvery)
		defer t.Stop()
		for {
			select {
			case <-t.C:
				_ = k.writeOut(ctx, s) // only the result of the last flush counts
			case <-ctx.Done():
				return
			}
		}
	}()
	return func() error {
		cancel()
		<-done
		ctx, cancel := context.WithTimeout(s.Ctx, noteTimeout)
		defer cancel()
		return k.writeOut(ctx, s)
	}
}

// flush has QEMU write out the images here. It fails if QEMU has ended: QEMU keeps a part of the
// images in its memory until a flush, so they are then not whole.
func (k *Disks) flush(ctx context.Context, s *Session) error {
	if k.QEMU() == nil {
		return errors.New("the QEMU that received the disks has ended")
	}
	return k.layout.FlushImages(ctx, k.sock(s))
}

// answer is the secondary's side of the talk, on the connection's goroutine.
func (k *Disks) answer(ctx context.Context, conn net.Conn, s *Session) error {
	t := newTalker(conn, s)
	defer t.close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	fail := func(err error) error {
		_ = t.send(word{Error: termsafe.Foreign(sentence(err))})
		return err
	}
	o, err := k.layout.Offer()
	if err != nil {
		return fail(err)
	}
	offer := word{Offer: &o, Rounds: true, Trail: k.offerTrail()}
	if own := k.trail.Load(); own != nil && offer.Trail != nil {
		offer.Written = own.Written
	}
	if terms := s.terms.Load(); terms != nil {
		offer.Crosscheck, offer.Activity = *terms, k.readActivity()
		// lastTrail is sent even if this host no longer trusts it. The trail cannot shorten the
		// copy then. It can only make the primary's host refuse the copy, see checkOrigin.
		if last := k.lastTrail.Load(); last != nil {
			offer.Trail, offer.Written = &last.Trail, last.Written
		}
	}
	if err := t.send(offer); err != nil {
		return err
	}
	w, err := k.receivePlan(t, offer.Crosscheck)
	if err != nil {
		return err
	}
	if w.Copy == "" {
		return fail(errors.New("unexpected message from the primary's host"))
	}
	// The images are about to be overwritten. The trail ends, and the copy is noted before the
	// reply lets it begin, so that no VM starts from half a copy after a crash.
	k.removeTrail()
	if err := k.layout.BeginCopy(s.Name, s.With); err != nil {
		return fail(err)
	}
	undoCopy := k.Book.BeginCopy(s.Source)
	k.lastTrail.Store(nil)
	k.forgetOrigin()
	reply := word{Done: true}
	if w.WantsLog {
		reply.Activity = k.readActivity()
	}
	if err := t.send(reply); err != nil {
		return err
	}
	flushed := k.keepFlushed(ctx, s)
	w, err = t.receive(0) // waits for as long as the copy takes
	if err != nil {
		_ = flushed()
		return fmt.Errorf("the disks were not copied to the end: %w", err)
	}
	// The primary's host has given the copy up before its first write, so the images are whole.
	if w.Spare {
		_ = flushed()
		undoCopy()
		if err := k.layout.Spared(s.Name); err != nil {
			return fail(err)
		}
		return t.send(word{Done: true})
	}
	if !w.Equal {
		return fail(errors.New("unexpected message from the primary's host"))
	}
	if err := flushed(); err != nil {
		return fail(err)
	}
	source := identity.Side{Host: s.With, Report: s.Source}
	if err := k.Book.EndCopy(source); err != nil {
		return fail(err)
	}
	if w.Keep {
		k.Book.AwaitSnapshot(source)
	}
	k.limitSecondaryWrites(s)
	k.learn(func(f *findings) {
		f.damaged("", "") // the images of which that was found are no longer at the disks' paths
		f.Origin = w.Origin
	})
	// Follow notes in the ledger that the copy is whole, so the VM may now start from these images.
	if err = k.layout.Follow(s.Name); err == nil && !w.Keep {
		err = k.Book.DropFormer()
	}
	if err != nil {
		return fail(err)
	}
	return t.send(word{Done: true})
}
