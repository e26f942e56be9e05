package guest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"colod/deploy/lab/workload/pattern"
)

// The places in which the VM keeps files for its clients.
const (
	InMemory = "memory"
	OnDisk   = "disk"
)

// FilePrefix comes before the name that a client gives to a file.
const FilePrefix = "file-"

// filesDir is the tmpfs for files in memory. Unlike the root, it may take nearly all memory.
const filesDir = "/files"

// fileChunk is how much is written or read at a time, in bytes.
const fileChunk = 128 << 10

// fileStore offers the loads that change much memory: writing, receiving and reading large files.
// A file whose name is a number holds that stream of package pattern, which does not compress and
// is the same in both copies of the VM. So every byte can be checked without any other state.
//
//	POST   /files/PLACE/NUMBER?size=400m&rate=20m   write a file, at a rate per second
//	POST   /files/PLACE/NUMBER?size=400m&differ=1   the same with other bytes in each copy; it fails the check
//	PUT    /files/PLACE/NAME                        keep the request's body
//	GET    /files/disk/NAME?rate=20m                read a file from the disk into the page cache
//	DELETE /files/PLACE/NAME                        remove a file
//	GET    /files                                   check all numbered files
type fileStore map[string]string // directory by place

func (s fileStore) register(mux *http.ServeMux) {
	mux.HandleFunc("POST /files/{place}/{name}", s.serve(generateFile))
	mux.HandleFunc("PUT /files/{place}/{name}", s.serve(receiveFile))
	mux.HandleFunc("GET /files/{place}/{name}", s.serve(readFile))
	mux.HandleFunc("DELETE /files/{place}/{name}", s.serve(func(path string, _ *http.Request) (int64, error) {
		return 0, os.Remove(path)
	}))
	mux.HandleFunc("GET /files", s.check)
}

// serve finds the file of a request, and answers with the number of bytes that do has moved.
func (s fileStore) serve(do func(path string, r *http.Request) (int64, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		dir, name := s[r.PathValue("place")], r.PathValue("name")
		if dir == "" || strings.Contains(name, "/") {
			http.Error(w, "want /files/memory/NAME, or /files/disk/NAME in a lab with --disk", http.StatusNotFound)
			return
		}
		n, err := do(filepath.Join(dir, FilePrefix+name), r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		text(w, strconv.FormatInt(n, 10))
	}
}

func streamOf(path string) (uint64, error) {
	return strconv.ParseUint(strings.TrimPrefix(filepath.Base(path), FilePrefix), 10, 64)
}

func generateFile(path string, r *http.Request) (int64, error) {
	stream, err := streamOf(path)
	if err != nil {
		return 0, errors.New("want a number as the file's name")
	}
	size, err := ParseSize(r.URL.Query().Get("size"))
	if err != nil {
		return 0, err
	}
	rate, err := rateOf(r)
	if err != nil {
		return 0, err
	}
	if r.URL.Query().Has("differ") {
		return storeFile(path, &differingReader{size: size, rate: rate, start: time.Now()})
	}
	return storeFile(path, pattern.NewReader(stream, size, rate))
}

// differingReader returns bytes that the other copy of the VM does not have. Each read takes its
// stream from the clock, because a checkpoint gives both copies the same state of any generator.
type differingReader struct {
	size, rate, done int64
	start            time.Time
}

func (r *differingReader) Read(b []byte) (int, error) {
	if r.done == r.size {
		return 0, io.EOF
	}
	r.start = pattern.Pace(r.start, r.done, r.rate)
	b = b[:min(int64(len(b)), r.size-r.done)]
	pattern.Fill(b, uint64(time.Now().UnixNano()), uint64(r.done))
	r.done += int64(len(b))
	return len(b), nil
}

func receiveFile(path string, r *http.Request) (int64, error) { return storeFile(path, r.Body) }

// rateOf is the bytes per second that a request asks for; 0 means no limit.
func rateOf(r *http.Request) (int64, error) { return ParseSize(cmp.Or(r.URL.Query().Get("rate"), "0")) }

// storeFile returns when the file is on its disk.
func storeFile(path string, from io.Reader) (int64, error) {
	f, err := os.Create(path)
	if err != nil {
		return 0, err
	}
	// The wrapper hides ReadFrom, which would choose a buffer of its own.
	n, err := io.CopyBuffer(struct{ io.Writer }{f}, from, make([]byte, fileChunk))
	return n, errors.Join(err, f.Sync(), f.Close())
}

func readFile(path string, r *http.Request) (int64, error) {
	rate, err := rateOf(r)
	if err != nil {
		return 0, err
	}
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	if err := dropCache(f); err != nil {
		return 0, err
	}
	buf, done, start := make([]byte, fileChunk), int64(0), time.Now()
	for {
		n, err := f.Read(buf)
		done += int64(n)
		if err == io.EOF {
			return done, nil
		}
		if err != nil {
			return done, err
		}
		start = pattern.Pace(start, done, rate)
	}
}

// dropCache makes the next read of a file go to its disk.
func dropCache(f *os.File) error {
	return errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
}

// check answers with a line "PLACE/NUMBER SIZE" for each numbered file, or with the first wrong
// byte. A file on the disk is compared twice: as the page cache has it, and as the disk has it.
func (s fileStore) check(w http.ResponseWriter, _ *http.Request) {
	var lines []string
	for _, place := range []string{InMemory, OnDisk} {
		if s[place] == "" {
			continue
		}
		paths, _ := filepath.Glob(filepath.Join(s[place], FilePrefix+"*")) // the pattern is well formed
		for _, path := range paths {
			stream, err := streamOf(path)
			if err != nil {
				continue // only its sender knows what it holds
			}
			size, err := checkFile(path, stream, place == OnDisk)
			if err != nil {
				http.Error(w, fmt.Sprintf("%s/%d: %v", place, stream, err), http.StatusInternalServerError)
				return
			}
			lines = append(lines, fmt.Sprintf("%s/%d %d", place, stream, size))
		}
	}
	text(w, strings.Join(lines, "\n"))
}

func checkFile(path string, stream uint64, onDisk bool) (int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	size, err := compareFile(f, stream)
	if err != nil || !onDisk {
		return size, err
	}
	if err := dropCache(f); err != nil {
		return 0, err
	}
	if size, err = compareFile(f, stream); err != nil {
		return 0, fmt.Errorf("read again from the disk: %w", err)
	}
	return size, nil
}

func compareFile(f io.ReaderAt, stream uint64) (size int64, err error) {
	got, want := make([]byte, fileChunk), make([]byte, fileChunk)
	for {
		n, err := f.ReadAt(got, size)
		pattern.Fill(want[:n], stream, uint64(size))
		if !bytes.Equal(got[:n], want[:n]) {
			i := 0
			for got[i] == want[i] {
				i++
			}
			return size, fmt.Errorf("byte %d is %#02x, want %#02x", size+int64(i), got[i], want[i])
		}
		size += int64(n)
		if err == io.EOF {
			return size, nil
		}
		if err != nil {
			return size, err
		}
	}
}

// guestFiles returns the fileStore of this VM, which has the place OnDisk only if the VM has a
// disk.
func guestFiles() fileStore {
	s := fileStore{InMemory: filesDir}
	if cmdline()["colod.disk"] != "" {
		s[OnDisk] = dataDir
	}
	return s
}
