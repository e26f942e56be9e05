package guest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"colod/deploy/lab/workload/pattern"
)

const (
	blockSize = 4 << 10
	bulkChunk = 1 << 20
	maxJobs   = 64
)

// blockDevices is a directory of disks without a file system. It offers the loads of a database
// and of a bulk writer. Each answers with its count or size.
//
//	POST /blocks/vdb/scattered?set=4096m&places=1024&first=0&count=32&jobs=4   synced writes
//	GET  /blocks/vdb/scattered?set=4096m&places=1024&first=0&count=32          check them
//	POST /blocks/vdb/scattered?set=4096m&places=1024&count=32&jobs=4&once=1    one sync per job
//	POST /blocks/vdb/bulk?first=0&size=1024m&cached=1                          write in a row, no sync
//	GET  /blocks/vdb/bulk?first=0&size=1024m                                   read in a row
//
// Scattered writes are numbered. The number decides a write's place and content, so a client that
// knows which numbers were confirmed knows what the disk must hold.
type blockDevices string

// blockRequest has the numbers of a request's query; those that it lacks are 0.
type blockRequest struct{ set, places, first, count, jobs, size, cached, once int64 }

func (d blockDevices) register(mux *http.ServeMux) {
	mux.HandleFunc("POST /blocks/{disk}/scattered", d.serve(writeScattered))
	mux.HandleFunc("GET /blocks/{disk}/scattered", d.serve(checkScattered))
	mux.HandleFunc("POST /blocks/{disk}/bulk", d.serve(writeBulk))
	mux.HandleFunc("GET /blocks/{disk}/bulk", d.serve(readBulk))
}

func (d blockDevices) serve(do func(*os.File, blockRequest) (int64, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		n, err := d.run(r, do)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		text(w, strconv.FormatInt(n, 10))
	}
}

func (d blockDevices) run(r *http.Request, do func(*os.File, blockRequest) (int64, error)) (n int64, err error) {
	var q blockRequest
	for name, to := range map[string]*int64{
		"set": &q.set, "places": &q.places, "first": &q.first, "count": &q.count, "jobs": &q.jobs, "size": &q.size, "cached": &q.cached,
		"once": &q.once,
	} {
		if value := r.URL.Query().Get(name); value != "" {
			if *to, err = ParseSize(value); err != nil {
				return 0, fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	disk, flags := r.PathValue("disk"), os.O_RDWR
	if !strings.HasPrefix(disk, "vd") || strings.Contains(disk, "/") {
		return 0, fmt.Errorf("disk %q: want a name such as vdb", disk)
	}
	if q.cached == 0 {
		flags |= unix.O_DIRECT
	}
	f, err := os.OpenFile(filepath.Join(string(d), disk), flags, 0)
	if err != nil {
		return 0, err
	}
	n, err = do(f, q)
	// Closing a disk writes its page cache out, and sends the disk no flush.
	return n, errors.Join(err, f.Close())
}

// withBuffer lends memory that is aligned for O_DIRECT.
func withBuffer(size int, use func([]byte) error) error {
	buf, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return err
	}
	return errors.Join(use(buf), unix.Munmap(buf))
}

func (q blockRequest) checkPlaces() error {
	if bits.OnesCount64(uint64(q.places)) != 1 || q.set == 0 || q.set%blockSize != 0 || q.set/blockSize%q.places != 0 {
		return errors.New("want a power of two of places, and a set with the same number of blocks for each")
	}
	return nil
}

// locate returns the offset of write n. Each step can be undone, so any q.places writes in a row
// have different places.
func (q blockRequest) locate(n int64) int64 {
	mask := uint64(q.places - 1)
	x, half := uint64(n)&mask, bits.Len64(mask)/2+1
	for range 3 {
		x = (x*0x9e3779b97f4a7c15 + 1) & mask
		x ^= x >> half
	}
	return int64(x) * (q.set / q.places)
}

// fillBlock repeats a write's number and offset.
func fillBlock(block []byte, n, off int64) {
	binary.BigEndian.PutUint64(block, uint64(n))
	binary.BigEndian.PutUint64(block[8:], uint64(off))
	for have := 16; have < len(block); have *= 2 {
		copy(block[have:], block[:have])
	}
}

func writeScattered(f *os.File, q blockRequest) (int64, error) {
	if err := q.checkPlaces(); err != nil {
		return 0, err
	}
	if q.jobs < 1 || q.jobs > maxJobs {
		return 0, fmt.Errorf("want 1 to %d jobs", maxJobs)
	}
	errs, fd := make([]error, q.jobs), int(f.Fd())
	var jobs sync.WaitGroup
	for job := range q.jobs {
		jobs.Go(func() {
			errs[job] = withBuffer(blockSize, func(block []byte) (err error) {
				for n := q.first + job; n < q.first+q.count && err == nil; n += q.jobs {
					off := q.locate(n)
					fillBlock(block, n, off)
					isLast := n+q.jobs >= q.first+q.count
					if _, err = f.WriteAt(block, off); err == nil && (q.once == 0 || isLast) {
						err = unix.Fdatasync(fd)
					}
				}
				return err
			})
		})
	}
	jobs.Wait()
	return q.count, errors.Join(errs...)
}

func checkScattered(f *os.File, q blockRequest) (int64, error) {
	if err := q.checkPlaces(); err != nil {
		return 0, err
	}
	want := make([]byte, blockSize)
	return q.count, withBuffer(blockSize, func(got []byte) error {
		for n := q.first; n < q.first+q.count; n++ {
			off := q.locate(n)
			if _, err := f.ReadAt(got, off); err != nil {
				return err
			}
			if fillBlock(want, n, off); !bytes.Equal(got, want) {
				return fmt.Errorf("write %d is not at byte %d: the block begins as write %d for byte %d",
					n, off, binary.BigEndian.Uint64(got), binary.BigEndian.Uint64(got[8:]))
			}
		}
		return nil
	})
}

// writeBulk writes the same chunk again and again: an emulated VM would take longer to compute
// new data than to write it.
func writeBulk(f *os.File, q blockRequest) (int64, error) {
	return q.size, withBuffer(bulkChunk, func(chunk []byte) (err error) {
		pattern.Fill(chunk, 1, uint64(q.first))
		for done := int64(0); done < q.size && err == nil; done += bulkChunk {
			_, err = f.WriteAt(chunk[:min(bulkChunk, q.size-done)], q.first+done)
		}
		return err
	})
}

func readBulk(f *os.File, q blockRequest) (n int64, err error) {
	err = withBuffer(bulkChunk, func(chunk []byte) (err error) {
		// The wrapper hides ReadFrom, which would choose a buffer of its own.
		n, err = io.CopyBuffer(struct{ io.Writer }{io.Discard}, io.NewSectionReader(f, q.first, q.size), chunk)
		return err
	})
	return n, err
}
