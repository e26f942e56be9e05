package disk

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/sys/osthread"
	"colod/qmp/nbd"
)

// This file reads an image through QEMU's NBD server, and computes the digests of its blocks.
// compare.go exchanges them with the other host.
//
// Two images are compared by digests of their blocks, which are as large as the range of one bit in
// QEMU's bitmaps.
//
// A digest is the tag of AES-128-GCM over the block as additional data. Its key is known only to
// the two hosts, and is used for one comparison: two blocks that differ, chosen by whoever writes
// them in a VM, have the same digest with a probability of 2^-116 (NIST SP 800-38D: a block of 2^12
// words of 128 bits).

// Digests names this way to compare in an [Offer].
const Digests = "gcm-64k"

const (
	blockSize = granularity
	chunkSize = 16 << 20  // bytes whose digests are asked for at a time
	readSize  = 512 << 10 // bytes that each reader reads at a time
	readers   = 4         // few, because the VM's own requests wait behind the readers'
	digestLen = 16
)

type digest [digestLen]byte

// blocks returns how many blocks n bytes take.
func blocks(n int) int { return (n + blockSize - 1) / blockSize }

// unread is the placeholder digest of a block that cannot be read, which counts as different from
// every digest.
var unread = digest{0: 0xff, 15: 0xff}

var zeros [blockSize]byte

// source is a connection to an image; *nbd.Client is one.
type source interface {
	// Read fills p, or reports that all of it is a hole.
	Read(p []byte, off int64) (hole bool, err error)
	// Data calls do for each range where anything but zeros may be, without reading it.
	Data(do func(nbd.Range)) error
	Close() error
}

// image is an NBD export with several connections, one for each reader.
type image struct {
	open func() (source, error)
	size int64
	data []uint64 // a bit for each block that may hold anything but zeros

	mu     sync.Mutex
	conns  []source
	closed bool
}

// newImage connects, and asks where the image has data. It misses what is written later.
func newImage(size int64, open func() (source, error)) (*image, error) {
	m := &image{open: open, size: size, data: make([]uint64, (size/blockSize)/64+1)}
	c, err := m.connect()
	if err == nil {
		note := func(r nbd.Range) {
			for i := r.Off / blockSize; i*blockSize < min(r.Off+r.Len, size); i++ {
				m.data[i/64] |= 1 << (i % 64)
			}
		}
		err = c.Data(note)
		if refused := (*nbd.Error)(nil); errors.As(err, &refused) {
			note(nbd.Range{Len: size})
			err = nil
		}
	}
	if err != nil {
		m.close()
		return nil, err
	}
	return m, nil
}

func (m *image) connect() (source, error) {
	c, err := m.open()
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		c.Close()
		return nil, net.ErrClosed
	}
	m.conns = append(m.conns, c)
	return c, nil
}

// close closes all connections, which also ends the readers' requests.
func (m *image) close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	for _, c := range m.conns {
		c.Close()
	}
}

// next returns the first run of blocks with data, from block i to before block end.
func (m *image) next(i, end int64) (from, to int64) {
	has := func(i int64) bool { return m.data[i/64]&(1<<(i%64)) != 0 }
	for from = i; from < end && !has(from); from++ {
	}
	for to = from; to < end && has(to); to++ {
	}
	return from, to
}

// holds reports whether there may be data in a part, which is in whole blocks.
func (m *image) holds(part nbd.Range) bool {
	end := part.Off/blockSize + int64(blocks(int(part.Len)))
	first, _ := m.next(part.Off/blockSize, end)
	return first < end
}

// digester makes the digests of one host. Both hosts have to ask their digesters for the same
// chunks in the same order.
type digester struct {
	aead  cipher.AEAD
	n     uint32 // chunks so far, so that no nonce is used twice
	jobs  chan *task
	ended sync.WaitGroup
	share share
	read  atomic.Int64 // bytes of data
}

// task is a chunk whose digests are being made.
type task struct {
	from *image
	off  int64
	size int
	n    uint32
	data bool // the chunk may hold data on this host

	done chan struct{} // closed when all and err are set
	all  []digest
	err  error
}

// newDigester starts readers that leave the processors to others: they have a lower priority than
// colod's other threads, and together use half a processor at most. QEMU needs about as much time
// to serve the reads. end stops the readers.
func newDigester(secret [sha256.Size]byte, salt []byte) *digester {
	key := sha256.Sum256(append(secret[:], salt...))
	block, err := aes.NewCipher(key[:16])
	if err != nil {
		panic(err) // the key has the right length
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		panic(err)
	}
	d := &digester{aead: aead, jobs: make(chan *task, ahead), share: share{began: time.Now()}}
	for range readers {
		d.ended.Go(func() {
			_ = osthread.Throwaway(func() error { // it returns no error
				_ = unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), 10) // a failure does no harm
				d.work()
				return nil
			})
		})
	}
	return d
}

// end stops the readers. Call it after the last job has started and the images are closed.
func (d *digester) end() {
	close(d.jobs)
	d.ended.Wait()
}

func (d *digester) work() {
	var from *image
	var conn source
	buf := make([]byte, readSize)
	for j := range d.jobs {
		if j.from != from {
			from, conn = j.from, nil
		}
		if conn == nil {
			conn, j.err = from.connect()
		}
		if j.err == nil {
			j.err = d.chunk(j, conn, buf)
		}
		close(j.done)
	}
}

// start begins to make the digests of n bytes at off, at most chunkSize of them; off is a multiple
// of blockSize. At most ahead jobs may wait.
func (d *digester) start(from *image, off int64, n int) *task {
	d.n++
	j := &task{from: from, off: off, size: n, n: d.n, done: make(chan struct{})}
	if !from.holds(nbd.Range{Off: off, Len: int64(n)}) {
		close(j.done)
		return j
	}
	j.data = true
	d.jobs <- j
	return j
}

// chunk makes a job's digests. Blocks of zeros have the digest zero; nil is a chunk of zeros only.
func (d *digester) chunk(j *task, conn source, buf []byte) error {
	first := j.off / blockSize
	last := first + int64(blocks(j.size))
	for from, to := j.from.next(first, last); from < last; from, to = j.from.next(to, last) {
		to = min(to, from+readSize/blockSize)
		used := osthread.Time()
		p := buf[:min(to*blockSize, j.off+int64(j.size))-from*blockSize]
		hole, err := conn.Read(p, from*blockSize)
		var refused *nbd.Error
		if err != nil && !errors.As(err, &refused) {
			return err
		}
		if hole {
			continue
		}
		d.read.Add(int64(len(p)))
		if j.all == nil {
			j.all = make([]digest, blocks(j.size))
		}
		for at := 0; at < len(p); at += blockSize {
			b := p[at:min(at+blockSize, len(p))]
			out := &j.all[int(from-first)+at/blockSize]
			if refused != nil {
				*out = unread
			} else if string(b) != string(zeros[:len(b)]) {
				d.sum(out, j.n, from*blockSize+int64(at), b)
			}
		}
		d.share.use(osthread.Time() - used)
	}
	return nil
}

func (d *digester) sum(out *digest, n uint32, off int64, b []byte) {
	var nonce [12]byte
	binary.BigEndian.PutUint32(nonce[:], n)
	binary.BigEndian.PutUint64(nonce[4:], uint64(off))
	d.aead.Seal(out[:0], nonce[:], nil, b)
}

// share bounds the processor time that several threads use together.
type share struct {
	mu    sync.Mutex
	began time.Time
	used  time.Duration
}

// use adds cpu to the used time, and waits until the sum is within half a processor.
func (s *share) use(cpu time.Duration) {
	s.mu.Lock()
	s.used += cpu
	wall := time.Since(s.began)
	owed := 2*s.used - wall
	if owed <= 0 && wall > 100*time.Millisecond { // what was left unused is not saved up
		s.began, s.used = time.Now(), 0
	}
	s.mu.Unlock()
	if owed > time.Millisecond {
		time.Sleep(owed)
	}
}

// order returns a function that gives the k-th of n chunks to compare. The chunks are taken from
// all over the disk, so that the first ones are a sample of the whole disk.
func order(n int) func(k int) int {
	step := max(1, int(math.Round(float64(n)*0.618)))
	for gcd(step, n) != 1 {
		step++
	}
	return func(k int) int { return int(int64(k) * int64(step) % int64(n)) }
}

func gcd(a, b int) int {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}
