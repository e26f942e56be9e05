package storage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"colod/internal/disk/activitylog"
	"colod/internal/site/identity"
	"colod/internal/util/termsafe"
	"colod/qmp/disk"
)

// A connection for the disks begins with one byte that says what it carries.
const (
	forTalk  byte = 'T' // what the two nodes say of their images
	forData  byte = 'D' // one NBD connection
	forSums  byte = 'S' // digests of what the images hold; only to a node that offers them
	forSaved byte = 'P' // one request about the guest's snapshots
	forRound byte = 'R' // one request to flush the images; only to a node that knows rounds
)

// Serve serves a connection that the session's other node has made, on its goroutine.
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
		defer conn.Close()
		defer context.AfterFunc(s.Ctx, func() { conn.Close() })()
		defer context.AfterFunc(ctx, func() { conn.Close() })()
		return k.layout.AnswerDigests(ctx, conn, k.sock(s), s.Key("sums"))
	}
	return fmt.Errorf("disk connection for %q is not known", what[:])
}

// Talk between the nodes about their images: one JSON object after the other, each in its turn. The secondary's
// node begins with what its images are worth; the speaker says that it copies, then that they are equal.
type word struct {
	Offer *disk.Offer `json:"offer,omitempty"` // secondary, first
	Copy  string      `json:"copy,omitempty"`  // speaker: "all" or "changes"
	Equal bool        `json:"equal,omitempty"` // speaker: the images are equal
	Keep  bool        `json:"keep,omitempty"`  // speaker, then: the former images are needed until both nodes have the same snapshots
	Spare bool        `json:"spare,omitempty"` // speaker: nothing was written to the images, and nothing will be
	Done  bool        `json:"done,omitempty"`  // secondary: noted
	Error string      `json:"error,omitempty"` // secondary: cannot

	Rounds   bool        `json:"rounds,omitempty"`    // secondary, with the offer: it answers forRound
	Trail    *disk.Trail `json:"trail,omitempty"`     // secondary, with the offer
	WantsLog bool        `json:"wants_log,omitempty"` // speaker, with Copy
	Activity []byte      `json:"activity,omitempty"`  // secondary, in reply: the file of its trail's activity log
	Round    uint64      `json:"round,omitempty"`     // speaker, on forRound
	Unlogged bool        `json:"unlogged,omitempty"`  // speaker, on forRound: its activity log has failed
	Origin   origin      `json:"origin,omitzero"`     // speaker, with Equal: see findUncheckedOrigin

	Crosscheck   activitylog.Terms `json:"crosscheck,omitempty"`   // secondary, with the offer and its Activity
	Crosschecked bool              `json:"crosschecked,omitempty"` // speaker, with Copy: the crosscheck has passed
	Differs      bool              `json:"differs,omitempty"`      // speaker, in place of Copy: it has failed

	Clock   int64 `json:"clock_ns,omitempty"`   // both, on forRound: the sender's wall clock
	Written int64 `json:"written_ns,omitempty"` // secondary, with Trail: see trail.Written
}

// maxTalk bounds what one side reads of the other, in bytes.
const (
	maxTalk     = 8 << 20
	maxActivity = maxTalk / 2 // the log of 30 TiB
)

// talker is one side of the talk.
type talker struct {
	conn net.Conn
	in   *json.Decoder
	out  *json.Encoder
	stop func() bool

	offer  disk.Offer // what the other side has offered; set by listen
	keep   bool       // it is to keep its former images for longer than the copy takes
	origin origin     // it is to inherit

	rounds   bool              // it knows rounds; set by listen
	trail    *disk.Trail       // of its images; set by listen
	written  int64             // that trail's; set by listen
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

func (t *talker) say(w word) error {
	_ = t.conn.SetWriteDeadline(time.Now().Add(sayTimeout))
	return t.out.Encode(w)
}

// hear waits for a word; limit 0 is without one: the session's end breaks it off.
func (t *talker) hear(limit time.Duration) (w word, err error) {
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
	sayTimeout  = 5 * time.Second
	noteTimeout = 30 * time.Second // for a note that the other node writes to its disk
)

// talk begins one with the session's other node.
func (s *Session) talk(ctx context.Context) (*talker, error) {
	conn, err := s.connect(ctx, forTalk)
	if err != nil {
		return nil, err
	}
	return newTalker(conn, s), nil
}

// listen hears what the other node offers.
func (t *talker) listen() error {
	w, err := t.hear(noteTimeout)
	if err != nil {
		return err
	}
	if w.Offer == nil {
		return errors.New("the other host did not describe its images")
	}
	t.offer, t.rounds, t.trail, t.written = *w.Offer, w.Rounds, w.Trail, w.Written
	t.terms, t.activity = w.Crosscheck, w.Activity
	return nil
}

// begin answers the offer with what is copied; since is the session since which only changes are, or "".
func (t *talker) begin(knows func(base string) (bool, error)) (since string, err error) {
	what := "all"
	if yes, err := knows(t.offer.Base); err != nil {
		return "", err
	} else if yes {
		what, since = "changes", t.offer.Base
	}
	if err := t.say(word{Copy: what, Crosschecked: t.terms != nil, WantsLog: t.trail != nil && t.trail.Primary}); err != nil {
		return "", err
	}
	w, err := t.hear(noteTimeout)
	if err == nil && !w.Done {
		err = errors.New("the other host did not agree")
	}
	t.activity = w.Activity
	return since, err
}

// equal tells that the images are equal, and waits until that is noted.
func (t *talker) equal() error {
	if err := t.say(word{Equal: true, Keep: t.keep, Origin: t.origin}); err != nil {
		return fmt.Errorf("report that the disks are equal: %w", err)
	}
	w, err := t.hear(noteTimeout)
	if err == nil && !w.Done {
		err = errors.New("the other host did not agree")
	}
	if err != nil {
		return fmt.Errorf("report that the disks are equal: %w", err)
	}
	return nil
}

// spare tells that the other images are as they were, and waits until that is noted, if it can be.
func (t *talker) spare() {
	if t.say(word{Spare: true}) == nil {
		_, _ = t.hear(noteTimeout)
	}
}

// flushEvery is the time between two flushes of images that are being copied: so the last one, for which the primary's node waits, is short.
const flushEvery = 10 * time.Second

// keepFlushed has the images here written out to the disk from time to time. The returned function ends that, and does it once more.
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
				_ = k.writeOut(ctx, s) // the last one counts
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

// flush has QEMU write out the images here. Without the VM they are not whole: it keeps a part of them in its memory until then.
func (k *Disks) flush(ctx context.Context, s *Session) error {
	if k.VM() == nil {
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
		_ = t.say(word{Error: termsafe.Foreign(sentence(err))})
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
		if last := k.lastTrail.Load(); last != nil { // it can only speak against the source
			offer.Trail, offer.Written = &last.Trail, last.Written
		}
	}
	if err := t.say(offer); err != nil {
		return err
	}
	w, err := k.hearPlan(t, offer.Crosscheck)
	if err != nil {
		return err
	}
	if w.Copy == "" {
		return fail(errors.New("unexpected message from the primary's host"))
	}
	k.removeTrail()
	if err := k.layout.BeginCopy(s.Name, s.With); err != nil {
		return fail(err)
	}
	spare := k.Book.BeginCopy(s.Source)
	k.lastTrail.Store(nil)
	k.forgetOrigin()
	reply := word{Done: true}
	if w.WantsLog {
		reply.Activity = k.readActivity()
	}
	if err := t.say(reply); err != nil {
		return err
	}
	flushed := k.keepFlushed(ctx, s)
	w, err = t.hear(0)
	if err != nil {
		_ = flushed()
		return fmt.Errorf("the disks were not copied to the end: %w", err)
	}
	if w.Spare {
		_ = flushed()
		spare()
		if err := k.layout.Spared(s.Name); err != nil {
			return fail(err)
		}
		return t.say(word{Done: true})
	}
	if !w.Equal {
		return fail(errors.New("unexpected message from the primary's host"))
	}
	if err := flushed(); err != nil {
		return fail(err)
	}
	if err := k.Book.EndCopy(identity.Side{Host: s.With, Report: s.Source}); err != nil {
		return fail(err)
	}
	k.limitSecondaryWrites(s)
	k.learn(func(f *findings) { f.Origin = w.Origin })
	if err = k.layout.Follow(s.Name); err == nil && !w.Keep {
		err = k.Book.DropFormer()
	}
	if err != nil {
		return fail(err)
	}
	return t.say(word{Done: true})
}
