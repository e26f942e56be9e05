package disk

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"

	"colod/qmp/nbd"
)

// This file compares the images of both hosts before a copy, and turns the differences into a
// bitmap in QEMU. The copy (sync.go) then sends only those blocks. compare.go has the exchange of
// digests. Bitmaps are named after a session, which is normally one period of protection
// (bitmap.go).

// Compare says how to find out what the other host's images lack, where no bitmap on this host
// records it.
type Compare struct {
	// Conn leads to [Layout.AnswerDigests] on the other host. Start closes it.
	Conn io.ReadWriteCloser
	// Secret is known to the two hosts only.
	Secret [sha256.Size]byte
	// Server is the unix socket of QEMU's NBD server here: the one that [Layout.OfferSnapshot] is
	// given.
	Server string
}

// exportPrefix begins the names of the exports for a comparison.
const exportPrefix = "colod-compared-"

// compare makes bitmaps of a session of its own, which it returns, and sets them as if all that
// differs had been written since. What the VM writes meanwhile is in the bitmaps as well. Nothing
// is written to the other host's images.
//
// A bitmap can only be set by writing. So there is a block node without content for each disk, and
// what differs is written there.
func (l *Layout) compare(ctx context.Context, q QMP, s *Sync) (since string, err error) {
	session := s.Session + "-differs"
	defer s.Compare.Conn.Close()
	defer context.AfterFunc(ctx, func() { s.Compare.Conn.Close() })()
	defer func() {
		ns, nerr := nodes(ctx, q)
		if nerr == nil {
			nerr = l.endCompare(ctx, q, ns)
		}
		if err = errors.Join(err, nerr); err != nil {
			since, err = "", fmt.Errorf("compare the images: %w", err)
		}
	}()
	c, err := newComparison(s.Compare.Conn, s.Compare.Secret)
	if err != nil {
		return "", err
	}
	defer func() { s.read = c.mine.read.Load() }()
	defer c.mine.end()
	err = l.compareDisks(ctx, q, s, c, session)
	if errors.Is(err, ErrUnexplained) && s.Changes != nil && !s.Changes.Strict {
		s.Changes = nil
		if err = l.EndVerify(ctx, q); err == nil {
			err = l.compareDisks(ctx, q, s, c, session)
		}
	}
	return session, err
}

func (l *Layout) compareDisks(ctx context.Context, q QMP, s *Sync, c *comparison, session string) error {
	for _, i := range l.replicated() {
		if err := l.beginCompare(ctx, q, i, session); err != nil {
			return err
		}
	}
	if err := listen(ctx, q, s.Compare.Server); err != nil {
		return err
	}
	var found DamageError
	for _, i := range l.replicated() {
		if err := l.compareDisk(ctx, q, s, c, i, session, &found.Verified); err != nil {
			return fmt.Errorf("disk %d: %w", i, err)
		}
	}
	if found.Bytes > 0 {
		return &found
	}
	return nil
}

func (l *Layout) beginCompare(ctx context.Context, q QMP, i int, session string) error {
	ns, err := nodes(ctx, q)
	if err != nil {
		return err
	}
	for _, b := range ns[nodeDisk(i)].Bitmaps { // left by comparisons that did not lead to a copy
		if was, _, ok := parseBitmap(b.Name); ok && strings.HasSuffix(was, "-differs") {
			if err := removeBitmap(ctx, q, nodeDisk(i), b.Name); err != nil {
				return err
			}
		}
	}
	if err := addBitmap(ctx, q, nodeDisk(i), bitmapName(session, 1), false); err != nil {
		return err
	}
	if err := q.Run(ctx, "blockdev-add", obj{"driver": "null-co", "node-name": nodeMarks(i), "size": l.size(i)}, nil); err != nil {
		return err
	}
	return addBitmap(ctx, q, nodeMarks(i), mergedBitmap, false)
}

func (l *Layout) compareDisk(ctx context.Context, q QMP, s *Sync, c *comparison, i int, session string, found *Verified) error {
	export, err := lend(ctx, q, nodeBase(i), nil)
	if err != nil {
		return err
	}
	image, err := newImage(l.size(i), func() (source, error) { return dial(ctx, s.Compare.Server, export) })
	if err != nil {
		return err
	}
	defer image.close()
	defer context.AfterFunc(ctx, image.close)()
	marked, err := lend(ctx, q, nodeMarks(i), obj{"writable": true})
	if err != nil {
		return err
	}
	marks, err := nbd.Dial(ctx, s.Compare.Server, marked)
	if err != nil {
		return err
	}
	defer marks.Close()
	defer context.AfterFunc(ctx, func() { marks.Close() })()
	var differs []nbd.Range
	w, size := everywhere(l.size(i)), l.size(i)
	if s.Changes != nil {
		w, size = s.Changes.walk(i, image)
	}
	w.all = w.all || s.isCrosschecked(i)
	w.admit = func(underWay int) bool { return s.load.admit(ctx, underWay) }
	most, err := c.disk(i, image, w, func(parts []nbd.Range) error {
		differs = append(differs, parts...)
		return marks.Zero(parts...)
	}, func(done int64) {
		s.tell(Progress{Disk: i, Done: done, Total: size, Compared: true})
	})
	var written []obj
	switch {
	case err != nil:
	case s.isCrosschecked(i):
		err = l.crosscheckDisk(ctx, q, s, i, differs)
	case s.Changes != nil:
		written, err = l.explain(ctx, q, s, i, differs)
	default:
		err = l.unexpected(ctx, q, s, i, differs, found)
	}
	if err != nil {
		return err
	}
	if most {
		s.all[i] = true
		return nil
	}
	return q.Run(ctx, "block-dirty-bitmap-merge", obj{
		"node": nodeDisk(i), "target": bitmapName(session, 1), "bitmaps": append(written, bitmapOf(nodeMarks(i), mergedBitmap)),
	}, nil)
}

// endCompare removes the exports, block nodes and bitmaps of a comparison. It is no error if there
// are none.
func (l *Layout) endCompare(ctx context.Context, q QMP, ns map[string]blockNode) error {
	if err := unlend(ctx, q, exportPrefix); err != nil {
		return err
	}
	for _, i := range l.replicated() {
		if _, there := ns[nodeMarks(i)]; there {
			if err := deleteNode(ctx, q, nodeMarks(i)); err != nil {
				return err
			}
		}
		for _, b := range ns[nodeDisk(i)].Bitmaps {
			if b.Name == writtenBitmap {
				if err := removeBitmap(ctx, q, nodeDisk(i), b.Name); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
