package witness

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/util/atomicfile"
	"colod/internal/util/bounded"
	"colod/internal/util/lazyre"
)

// File is a witness for use on one host. It is a directory with one file per record. Each file is
// guarded by flock and replaced by rename. File is not safe between hosts, because the locks and
// renames of a shared file system do not give the guarantees that it needs.
type File struct {
	dir      string
	trying   atomic.Bool // a check of Ready is under way
	identity fileIdentity
}

var vmName = lazyre.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,47}$`)

// maxRecord bounds a record file.
const maxRecord = 16 << 10

// lockPoll is how often a lock that another process holds is tried again;
// holders keep it for a write and a sync only.
const lockPoll = time.Millisecond

// CorruptError reports a record file that cannot be trusted: it is torn, is no record, or belongs
// to another VM. Such a file is never overwritten automatically.
type CorruptError struct {
	Path string
	Why  string
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("read record %s: %s; no host will take a role until it is repaired or removed (stop both hosts first)", e.Path, e.Why)
}

// OpenFile opens the witness in directory dir, which is made if it is absent.
func OpenFile(dir string) (*File, error) {
	if err := atomicfile.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("make witness directory: %w", err)
	}
	return &File{dir: dir}, nil
}

// Close does nothing: no file stays open.
func (f *File) Close() error { return nil }

// Parts returns nil, because a directory has no components.
func (f *File) Parts() []Part { return nil }

// CertificateEnds returns nil, because a directory shows no certificate.
func (f *File) CertificateEnds() map[string]time.Time { return nil }

func (f *File) path(vm string) (string, error) {
	if !vmName().MatchString(vm) {
		return "", fmt.Errorf("%q is not a valid name for a VM", vm)
	}
	return filepath.Join(f.dir, vm+".record"), nil
}

// Get reads the record of a VM.
func (f *File) Get(ctx context.Context, vm string) (Record, error) {
	if err := ctx.Err(); err != nil {
		return Record{}, err
	}
	path, err := f.path(vm)
	if err != nil {
		return Record{}, err
	}
	if err := f.identify(); err != nil {
		return Record{}, err
	}
	// Rename replaces the file as a whole, so reading needs no lock.
	return readRecord(path, vm)
}

// Swap replaces the record of a VM.
func (f *File) Swap(ctx context.Context, prev, next Record) (Record, error) {
	if err := CheckSwap(prev, next); err != nil {
		return Record{}, fmt.Errorf("swap record: %w", err)
	}
	path, err := f.path(next.VM)
	if err != nil {
		return Record{}, err
	}
	unlock, err := lock(ctx, path+".lock")
	if err != nil {
		return Record{}, err
	}
	defer unlock()
	if err := f.identify(); err != nil {
		return Record{}, err
	}
	cur, err := readRecord(path, next.VM)
	if err != nil {
		return Record{}, err
	}
	if cur != prev {
		return cur, ErrLost
	}
	if renamed, err := writeRecord(path, next); err != nil {
		if renamed {
			return Record{}, fmt.Errorf("%w: %w", ErrUnknown, err)
		}
		return Record{}, err
	}
	return next, nil
}

// Remove deletes the record of a VM. A missing record is no error. Remove takes no lock, because a
// full file system might refuse the lock file. [Witness] says when a record may be removed.
func (f *File) Remove(_ context.Context, vm string) error {
	path, err := f.path(vm)
	if err != nil {
		return err
	}
	return errors.Join(remove(path), remove(path+".lock"))
}

// lock takes the lock file, and returns the function that unlocks it. The kernel also unlocks it
// when the process dies.
func lock(ctx context.Context, path string) (func(), error) {
	fd, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open lock: %w", err)
	}
	for {
		err := unix.Flock(int(fd.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		switch {
		case err == nil:
			return func() { fd.Close() }, nil
		case errors.Is(err, unix.EINTR):
			continue
		case !errors.Is(err, unix.EWOULDBLOCK):
			fd.Close()
			return nil, fmt.Errorf("lock %s: %w", path, err)
		}
		if bounded.Sleep(ctx, lockPoll) != nil {
			fd.Close()
			return nil, fmt.Errorf("lock %s: %w", path, ctx.Err())
		}
	}
}

// encode writes the format line, the record and a checksum over both.
func encode(r Record) ([]byte, error) {
	body, err := json.Marshal(r)
	if err != nil {
		return nil, fmt.Errorf("encode record: %w", err)
	}
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s\n%s\n", RecordFormat, body)
	fmt.Fprintf(&b, "crc32 %08x\n", crc32.ChecksumIEEE(b.Bytes()))
	return b.Bytes(), nil
}

// decode is the reverse of encode; why is "" when data is a valid record of the VM.
func decode(data []byte, vm string) (r Record, why string) {
	lines := strings.Split(string(data), "\n")
	if lines[0] != RecordFormat {
		return r, fmt.Sprintf("it does not begin with %q: not a record, or of a newer colod", RecordFormat)
	}
	if len(lines) != 4 || lines[3] != "" {
		return r, "it is truncated, or has data after its end"
	}
	sum := fmt.Sprintf("crc32 %08x", crc32.ChecksumIEEE([]byte(lines[0]+"\n"+lines[1]+"\n")))
	if lines[2] != sum {
		return r, "its checksum is wrong: the file is torn or was edited"
	}
	r, err := DecodeRecord([]byte(lines[1]), vm)
	if err != nil {
		return r, err.Error()
	}
	return r, ""
}

func readRecord(path, vm string) (Record, error) {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Record{}, nil
	}
	if err != nil {
		return Record{}, fmt.Errorf("read record: %w", err)
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, maxRecord+1))
	if err != nil {
		return Record{}, fmt.Errorf("read record: %w", err)
	}
	if len(data) > maxRecord {
		return Record{}, &CorruptError{path, fmt.Sprintf("it is larger than %d bytes", maxRecord)}
	}
	r, why := decode(data, vm)
	if why != "" {
		return Record{}, &CorruptError{path, why}
	}
	return r, nil
}

// writeRecord replaces the file. renamed tells whether other processes may
// have seen the new record although an error is returned.
func writeRecord(path string, r Record) (renamed bool, err error) {
	data, err := encode(r)
	if err != nil {
		return false, err
	}
	if err = atomicfile.Replace(path, data); err != nil {
		err = fmt.Errorf("write record: %w", err)
	}
	return err == nil || errors.Is(err, atomicfile.ErrUnsynced), err
}
