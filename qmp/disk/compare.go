package disk

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"colod/qmp/nbd"
)

// This file has the protocol by which two hosts compare their images by digests. A chunk is up to
// 16 MiB of a disk, and has one digest for each block of 64 KiB. The digester in blocks.go computes
// them.

// The primary's host asks the other host for the digests of one chunk after the other, with several
// requests under way, so that both hosts read at the same time. The connection begins with a salt
// for the key. A request is the disk's index, a length and an offset; the answer is one byte and,
// unless all is zero, a digest for each block.
const (
	saltLen    = 16
	requestLen = 16
	ahead      = 64 // chunks under way; one without data costs only its round trip

	markBlocks = 16 // blocks that are marked at a time, because QEMU's main thread has other work too

	allZero = 0 // the first byte of an answer
	digests = 1
)

// If trialBlocks blocks with data were compared, and more than the share mostDiffer of them
// differs, comparing the rest costs more than it saves.
const (
	trialBlocks = 4096
	mostDiffer  = 0.75
)

// AnswerDigests tells the primary's host the digests of the images here, which QEMU exports on the
// unix socket sock (see [Layout.Export]), until conn ends. secret is known to both hosts only. To
// end it early, close conn.
func (l *Layout) AnswerDigests(ctx context.Context, conn io.ReadWriter, sock string, secret [sha256.Size]byte) error {
	return answerDigests(conn, secret, func(i int) (*image, error) {
		if i < 0 || i >= len(l.Disks) || l.Disks[i].Kind != Replicated {
			return nil, fmt.Errorf("there is no replicated disk %d", i)
		}
		return newImage(l.size(i), func() (source, error) { return dial(ctx, sock, exportName(i)) })
	})
}

func dial(ctx context.Context, sock, export string) (source, error) {
	c, err := nbd.Dial(ctx, sock, export)
	if err != nil {
		return nil, err // not a nil pointer in the interface
	}
	return c, nil
}

func answerDigests(conn io.ReadWriter, secret [sha256.Size]byte, open func(disk int) (*image, error)) error {
	var salt [saltLen]byte
	if _, err := io.ReadFull(conn, salt[:]); errors.Is(err, io.EOF) {
		return nil
	} else if err != nil {
		return fmt.Errorf("compare disks: %w", err)
	}
	d := newDigester(secret, salt[:])
	defer d.end()
	return d.answer(conn, open)
}

// request is the primary's request for the digests of a chunk. A request with err set is the last.
type request struct {
	disk   int
	n, off int64
	err    error
}

// requests reads requests from conn until a read fails, or until quit is closed and conn ends.
func requests(conn io.Reader, quit <-chan struct{}) <-chan request {
	c := make(chan request)
	go func() {
		for {
			var b [requestLen]byte
			_, err := io.ReadFull(conn, b[:])
			r := request{int(binary.BigEndian.Uint32(b[:])), int64(binary.BigEndian.Uint32(b[4:])), int64(binary.BigEndian.Uint64(b[8:])), err}
			select {
			case c <- r:
			case <-quit:
				return
			}
			if err != nil {
				return
			}
		}
	}()
	return c
}

// answer answers requests in their order until conn ends.
func (d *digester) answer(conn io.ReadWriter, open func(disk int) (*image, error)) (err error) {
	quit := make(chan struct{})
	defer close(quit)
	asked := requests(conn, quit)
	var from *image
	defer func() {
		if from != nil {
			from.close()
		}
	}()
	var jobs []*task
	for disk := -1; asked != nil || len(jobs) > 0; {
		next, first := asked, (<-chan struct{})(nil)
		if len(jobs) > 0 {
			first = jobs[0].done
		}
		if len(jobs) == ahead {
			next = nil
		}
		select {
		case r := <-next:
			if errors.Is(r.err, io.EOF) {
				asked = nil
				continue
			} else if r.err != nil {
				return fmt.Errorf("compare disks: %w", r.err)
			}
			if r.disk != disk {
				if len(jobs) > 0 { // the primary asks for the next disk only when it has all answers for the last one
					return fmt.Errorf("compare disk %d: disk %d was not finished", r.disk, disk)
				}
				if from != nil {
					from.close()
				}
				if from, err = open(r.disk); err != nil {
					return fmt.Errorf("compare disks: %w", err)
				}
				disk = r.disk
			}
			if r.n < 1 || r.n > chunkSize || r.off < 0 || r.off%blockSize != 0 || r.off > from.size-r.n {
				return fmt.Errorf("compare disk %d: %d bytes at %d were asked for", disk, r.n, r.off)
			}
			jobs = append(jobs, d.start(from, r.off, int(r.n)))
		case <-first:
			j := jobs[0]
			jobs = jobs[1:]
			if j.err != nil {
				return fmt.Errorf("compare disk %d: %w", disk, j.err)
			}
			if _, err := conn.Write(appendAnswer(nil, j.all)); err != nil {
				return fmt.Errorf("compare disk %d: %w", disk, err)
			}
		}
	}
	return nil
}

func appendAnswer(b []byte, all []digest) []byte {
	if all == nil {
		return append(b, allZero)
	}
	b = append(b, digests)
	for i := range all {
		b = append(b, all[i][:]...)
	}
	return b
}

// comparison is the primary's side of a comparison of images.
type comparison struct {
	conn io.ReadWriter
	mine *digester
}

func newComparison(conn io.ReadWriter, secret [sha256.Size]byte) (*comparison, error) {
	salt := make([]byte, saltLen)
	_, _ = rand.Read(salt) // never fails
	if _, err := conn.Write(salt); err != nil {
		return nil, err
	}
	return &comparison{conn: conn, mine: newDigester(secret, salt)}, nil
}

func (c *comparison) ask(disk int, off int64, n int) error {
	b := binary.BigEndian.AppendUint32(nil, uint32(disk))
	b = binary.BigEndian.AppendUint32(b, uint32(n))
	_, err := c.conn.Write(binary.BigEndian.AppendUint64(b, uint64(off)))
	return err
}

// hear returns the other host's digests of n bytes; nil if all are zero.
func (c *comparison) hear(n int) ([]digest, error) {
	var kind [1]byte
	if _, err := io.ReadFull(c.conn, kind[:]); err != nil {
		return nil, err
	}
	switch kind[0] {
	case allZero:
		return nil, nil
	case digests:
		b := make([]byte, blocks(n)*digestLen)
		if _, err := io.ReadFull(c.conn, b); err != nil {
			return nil, err
		}
		all := make([]digest, blocks(n))
		for i := range all {
			copy(all[i][:], b[i*digestLen:])
		}
		return all, nil
	}
	return nil, fmt.Errorf("unexpected answer %d", kind[0])
}

// walk says in which parts a disk is compared.
type walk struct {
	next  func() (part nbd.Range, ok bool) // each in whole blocks, at most chunkSize long
	all   bool                             // compare to the end, however much differs
	wait  func(n int) error                // called before n bytes of data are read; may be nil
	admit func(underWay int) bool          // whether another part may be asked for while underWay parts with data are open; nil: always
	lost  func(nbd.Range)                  // gets each block that this host cannot read, which is then not compared; nil: it differs
}

// everywhere returns a walk that takes its parts from all over a disk.
func everywhere(size int64) walk {
	n := int((size + chunkSize - 1) / chunkSize)
	nth, k := order(n), 0
	return walk{next: func() (part nbd.Range, ok bool) {
		if k == n {
			return part, false
		}
		off := int64(nth(k)) * chunkSize
		k++
		return nbd.Range{Off: off, Len: min(chunkSize, size-off)}, true
	}}
}

// disk compares one disk, and calls differ with all parts of a chunk that differ, in whole blocks.
// most is true if nearly everything differs, and the rest was then not compared. progress gets the
// number of bytes that were compared.
func (c *comparison) disk(i int, mine *image, w walk, differ func([]nbd.Range) error, progress func(int64)) (most bool, err error) {
	var jobs []*task // the chunks that both hosts are working on
	data, other, busy, ended := 0, 0, 0, false
	var compared int64
	for ; ; jobs = jobs[1:] {
		for !ended && len(jobs) < ahead && busy <= readers && (w.admit == nil || w.admit(busy)) {
			part, ok := w.next()
			if !ok {
				ended = true
				break
			}
			if w.wait != nil && mine.holds(part) {
				if err := w.wait(int(part.Len)); err != nil {
					return false, err
				}
			}
			if err := c.ask(i, part.Off, int(part.Len)); err != nil {
				return false, err
			}
			j := c.mine.start(mine, part.Off, int(part.Len))
			jobs = append(jobs, j)
			if j.data {
				busy++
			}
		}
		if len(jobs) == 0 {
			return most, nil
		}
		j := jobs[0]
		there, err := c.hear(j.size)
		if err != nil {
			return false, err
		}
		if <-j.done; j.err != nil {
			return false, j.err
		}
		if j.data {
			busy--
		}
		if most { // only drain the answers that were under way
			continue
		}
		for k := 0; w.lost != nil && k < len(j.all); k++ {
			if j.all[k] == unread {
				w.lost(nbd.Range{Off: j.off + int64(k)*blockSize, Len: int64(min(blockSize, j.size-k*blockSize))})
				if j.all[k] = (digest{}); there != nil {
					there[k] = digest{}
				}
			}
		}
		var parts []nbd.Range
		d, o := apart(j.all, there, func(from, to int) {
			for ; from < to; from += markBlocks {
				parts = append(parts, nbd.Range{Off: j.off + int64(from)*blockSize, Len: int64(min((from+markBlocks)*blockSize, to*blockSize, j.size) - from*blockSize)})
			}
		})
		if len(parts) > 0 {
			if err := differ(parts); err != nil {
				return false, err
			}
		}
		data, other, compared = data+d, other+o, compared+int64(j.size)
		progress(compared)
		if !w.all && data >= trialBlocks && float64(other) > mostDiffer*float64(data) && compared < mine.size {
			most, ended = true, true
		}
	}
}

// apart calls differ for each run of blocks that differ. It returns how many blocks have data on
// either host, and how many differ.
func apart(here, there []digest, differ func(from, to int)) (data, other int) {
	at := func(all []digest, i int) digest {
		if all == nil {
			return digest{}
		}
		return all[i]
	}
	from, n := -1, max(len(here), len(there))
	for i := range n {
		h, t := at(here, i), at(there, i)
		if h != (digest{}) || t != (digest{}) {
			data++
		}
		if h != t || h == unread {
			other++
			if from < 0 {
				from = i
			}
		} else if from >= 0 {
			differ(from, i)
			from = -1
		}
	}
	if from >= 0 {
		differ(from, n)
	}
	return data, other
}
