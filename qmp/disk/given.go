package disk

import (
	"context"
	"fmt"
	"strings"

	"colod/qmp/nbd"
)

// When the VM moves to the other host as planned, it is paused while both images are equal. From
// then on a bitmap on that host records what is written to the image. When the images are compared
// for the way back, they may differ only in those writes. Anything else is damage: the image here
// is not overwritten with it.
//
// A session is one period of protection with one secondary. It "gives" the VM to the other host
// when it ends with such a move. givenSuffix follows the session's name in the name of that bitmap.

const givenSuffix = "-given"

// Given notes that the VM, paused, was given to the other host of a session. The images here are
// equal to that host's images at this moment.
func (l *Layout) Given(session string) error {
	return l.update(true, func(g *Ledger) { g.Given = session })
}

// Taken begins to record what is written to the images here. The VM was given to this host by that
// session.
func (l *Layout) Taken(ctx context.Context, q QMP, session string) error {
	return l.Record(ctx, q, Trail{Session: session, Round: 1})
}

// DamageError says that the images of both hosts differ, and not by what the VM has written.
type DamageError struct{ Verified }

func (e *DamageError) Error() string {
	return fmt.Sprintf("%d KiB of the disks differ that the VM has not written since it moved", e.Bytes>>10)
}

// unexpected adds to found what differs although nobody has written it since the session gave the
// VM to this host.
func (l *Layout) unexpected(ctx context.Context, q QMP, s *Sync, i int, differs []nbd.Range, found *Verified) error {
	ns, err := nodes(ctx, q)
	if err != nil || s.Given == "" || len(differs) == 0 {
		return err
	}
	written := recorded(ns, i, s.Given)
	if len(written) == 0 {
		return nil
	}
	damaged, err := unwritten(ctx, q, s, i, sorted(differs), written)
	if err == nil {
		found.add(i, damaged)
	}
	return err
}

// forgetGiven removes the bitmaps of a move: the other host's images take every write again.
func forgetGiven(ctx context.Context, q QMP, n blockNode) error {
	for _, b := range n.Bitmaps {
		if session, _, ok := parseBitmap(b.Name); ok && strings.HasSuffix(session, givenSuffix) {
			if err := removeBitmap(ctx, q, n.Name, b.Name); err != nil {
				return err
			}
		}
	}
	return nil
}
