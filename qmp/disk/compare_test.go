package disk

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"sync/atomic"
	"syscall"
	"testing"

	"pgregory.net/rapid"

	"colod/internal/test/conntest"
	"colod/internal/test/must"
	"colod/qmp/nbd"
)

// memoryImage is one in memory; a block without content is a hole, one in bad cannot be read.
type memoryImage struct {
	size   int64
	blocks map[int64][]byte
	bad    map[int64]bool
	reads  atomic.Int64
}

func (m *memoryImage) Close() error { return nil }

// Data tells of each block with content, and of bad ones.
func (m *memoryImage) Data(do func(nbd.Range)) error {
	for i := int64(0); i*blockSize < m.size; i++ {
		if m.blocks[i] != nil || m.bad[i] {
			do(nbd.Range{Off: i * blockSize, Len: min(blockSize, m.size-i*blockSize)})
		}
	}
	return nil
}

func (m *memoryImage) open() (*image, error) {
	return newImage(m.size, func() (source, error) { return m, nil })
}

func (m *memoryImage) block(i int64) []byte {
	if b := m.blocks[i]; b != nil {
		return b
	}
	return zeros[:min(blockSize, m.size-i*blockSize)]
}

func (m *memoryImage) Read(p []byte, off int64) (hole bool, err error) {
	hole = true
	for at := int64(0); at < int64(len(p)); at += blockSize {
		i := (off + at) / blockSize
		if m.bad[i] {
			return false, &nbd.Error{Errno: syscall.EIO}
		}
		hole = hole && m.blocks[i] == nil
	}
	if hole {
		return true, nil
	}
	m.reads.Add(int64(len(p)))
	for at := int64(0); at < int64(len(p)); at += blockSize {
		copy(p[at:], m.block((off+at)/blockSize))
	}
	return false, nil
}

// compareImages runs both sides; marked are the blocks that differ.
func compareImages(all testing.TB, t rapid.TB, mine, theirs []*memoryImage) (marked []map[int64]bool, most []bool) {
	t.Helper()
	a, b := conntest.Loopback(all)
	done := make(chan error, 1)
	secret := [sha256.Size]byte{1}
	go func() {
		var salt [saltLen]byte
		if _, err := io.ReadFull(b, salt[:]); err != nil {
			t.Errorf("salt: %v", err)
		}
		d := newDigester(secret, salt[:])
		defer d.end()
		done <- d.answer(b, func(i int) (*image, error) { return theirs[i].open() })
		b.Close()
	}()
	c, err := newComparison(a, secret)
	must.OK(t, err)
	for i, m := range mine {
		found := map[int64]bool{}
		last := int64(0)
		from, err := m.open()
		must.OK(t, err)
		check := func(off int64, n int) {
			if off%blockSize != 0 || n < 1 || off+int64(n) > m.size || n%blockSize != 0 && off+int64(n) != m.size {
				t.Fatalf("%d bytes at %d of %d are no blocks", n, off, m.size)
			}
			for at := off; at < off+int64(n); at += blockSize {
				if found[at/blockSize] {
					t.Fatalf("block %d is told of twice", at/blockSize)
				}
				found[at/blockSize] = true
			}
		}
		nearly, err := c.disk(i, from, everywhere(m.size), func(parts []nbd.Range) error {
			for _, r := range parts {
				check(r.Off, int(r.Len))
			}
			return nil
		}, func(n int64) { last = n })
		must.OK(t, err)
		if !nearly && last != m.size {
			t.Fatalf("%d of %d bytes were compared", last, m.size)
		}
		marked, most = append(marked, found), append(most, nearly)
	}
	c.mine.end()
	a.Close()
	must.OK(t, <-done)
	return marked, most
}

// TestCompare: what is found to differ is what a comparison byte by byte finds, whatever the images
// hold: content, zeros, holes, blocks that cannot be read.
func TestCompare(all *testing.T) {
	rapid.Check(all, func(t *rapid.T) {
		var mine, theirs []*memoryImage
		for range rapid.IntRange(1, 3).Draw(t, "disks") {
			size := rapid.Int64Range(1, 9*chunkSize/8/512).Draw(t, "sectors") * 512
			a, b := &memoryImage{size: size, blocks: map[int64][]byte{}, bad: map[int64]bool{}}, &memoryImage{size: size, blocks: map[int64][]byte{}, bad: map[int64]bool{}}
			count := (size + blockSize - 1) / blockSize
			for range rapid.IntRange(0, 30).Draw(t, "changes") {
				i := rapid.Int64Range(0, count-1).Draw(t, "block")
				fill := func(v byte) []byte {
					p := bytes.Clone(a.block(i))
					p[rapid.IntRange(0, len(p)-1).Draw(t, "byte")] = v
					return p
				}
				switch rapid.IntRange(0, 5).Draw(t, "change") {
				case 0:
					a.blocks[i] = fill(7)
				case 1:
					b.blocks[i] = fill(8)
				case 2: // equal
					a.blocks[i] = fill(9)
					b.blocks[i] = bytes.Clone(a.blocks[i])
				case 3: // zeros that take room
					a.blocks[i] = bytes.Clone(zeros[:len(a.block(i))])
				case 4:
					a.bad[i] = true
				case 5:
					b.bad[i] = true
				}
			}
			mine, theirs = append(mine, a), append(theirs, b)
		}
		marked, most := compareImages(all, t, mine, theirs)
		for d, a := range mine {
			b := theirs[d]
			if most[d] {
				t.Fatalf("a small disk %d was given up", d)
			}
			for i := int64(0); i*blockSize < a.size; i++ {
				unreadable := func(m *memoryImage) bool { // all that is read with it
					for j := range m.bad {
						if m.bad[j] && j/(chunkSize/blockSize) == i/(chunkSize/blockSize) {
							return true
						}
					}
					return false
				}
				want := !bytes.Equal(a.block(i), b.block(i)) || a.bad[i] || b.bad[i]
				if got := marked[d][i]; got != want && !(got && (unreadable(a) || unreadable(b))) {
					t.Fatalf("disk %d, block %d: differs %v, found %v", d, i, want, got)
				}
			}
		}
	})
}

// TestCompareGivesUp: an image that has nothing of the other one's is not read to its end, and the
// next disk is compared as ever.
func TestCompareGivesUp(t *testing.T) {
	full := func(size int64, v byte) *memoryImage {
		m := &memoryImage{size: size, blocks: map[int64][]byte{}}
		b := bytes.Repeat([]byte{v}, blockSize)
		for i := range size / blockSize {
			m.blocks[i] = b
		}
		return m
	}
	const size = 1 << 30
	mine, theirs := []*memoryImage{full(size, 1), full(2*chunkSize, 3)}, []*memoryImage{{size: size}, full(2*chunkSize, 3)}
	theirs[1].blocks[5] = nil
	marked, most := compareImages(t, t, mine, theirs)
	if !most[0] || mine[0].reads.Load() > size/3 {
		t.Errorf("given up %v after %d bytes", most[0], mine[0].reads.Load())
	}
	if most[1] || len(marked[1]) != 1 || !marked[1][5] {
		t.Errorf("given up %v, %d blocks differ", most[1], len(marked[1]))
	}
}

// TestAnswerDigestsRefuses: what a broken or foreign host may ask for is refused, not read.
func TestAnswerDigestsRefuses(t *testing.T) {
	for name, req := range map[string][]byte{
		"no such disk":     {0, 0, 0, 9, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0},
		"too much":         {0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0},
		"nothing":          {0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0},
		"between blocks":   {0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 2, 0},
		"beyond the end":   {0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0},
		"before the start": {0, 0, 0, 0, 0, 1, 0, 0, 255, 255, 255, 255, 255, 255, 0, 0},
	} {
		var answers bytes.Buffer
		conn := struct {
			io.Reader
			io.Writer
		}{bytes.NewReader(append(make([]byte, saltLen), req...)), &answers}
		m := &memoryImage{size: 100 << 10, bad: map[int64]bool{}}
		err := answerDigests(conn, [sha256.Size]byte{}, func(i int) (*image, error) {
			if i != 0 {
				return nil, errors.New("no such disk")
			}
			return m.open()
		})
		if err == nil || answers.Len() != 0 {
			t.Errorf("%s: %v, answered %d bytes", name, err, answers.Len())
		}
	}
}
