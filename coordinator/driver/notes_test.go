package driver

import (
	"os"
	"slices"
	"testing"

	"github.com/rs/zerolog"

	"colod/coordinator/pair"
	"colod/coordinator/witness"
	"colod/internal/test/must"
)

// notingHost is the notes of a VM, whose writes wait until the test lets them run.
type notingHost struct {
	*notes
	waiting []func()
	posted  []pair.Event
}

func newNotingHost(t *testing.T) *notingHost {
	h := new(notingHost)
	h.notes, _ = openNotes(notesOptions{
		Dir: t.TempDir(), Log: zerolog.Nop(), Witness: func() string { return "x" },
		Save: func(write func()) { h.waiting = append(h.waiting, write) },
		Post: func(ev pair.Event) { h.posted = append(h.posted, ev) },
	}, 1)
	return h
}

// restart completes the writes, and returns what the next colod begins with.
func (h *notingHost) restart() pair.Start {
	for _, write := range h.waiting {
		write()
	}
	h.waiting = nil
	_, start := openNotes(h.notesOptions, 2)
	return start
}

func TestSecondaryIsNamedAfterItsNote(t *testing.T) {
	h, alone := newNotingHost(t), witness.Record{VM: "g", Generation: 5, Primary: "a"}
	if h.Newest(alone); h.restart().Last != (pair.Newest{Record: alone, Witness: "x"}) {
		t.Errorf("the next colod knows %+v", h.restart().Last)
	}
	kept := h.Named(alone, witness.Record{Primary: "a", Secondary: "b"})
	select {
	case <-kept:
		t.Fatal("the swap may begin before the note is on the disk")
	default:
	}
	if h.Keep(alone, "x"); !h.restart().Last.Named {
		t.Error("the next colod would write its record again, although the secondary may have taken over")
	}
	<-kept
}

func TestHeirsNoteIsReportedAfterItsWrite(t *testing.T) {
	h := newNotingHost(t)
	for _, generation := range []uint64{5, 0} {
		h.posted = nil
		if h.Inherit(pair.Inherit{Op: 1, Generation: generation}); len(h.posted) > 0 {
			t.Error("the note is reported before it is written")
		}
		if heir := h.restart().Heir; heir != generation || !slices.Equal(h.posted, []pair.Event{pair.Noted{Op: 1}}) {
			t.Errorf("the note has generation %d, want %d; reported: %+v", heir, generation, h.posted)
		}
	}
	must.OK(t, os.MkdirAll(h.file("heir/in the way"), 0o700))
	h.Inherit(pair.Inherit{Op: 2})
	if h.restart(); h.posted[1].(pair.Noted).Err == "" {
		t.Error("a note that stays is reported as deleted")
	}
}
