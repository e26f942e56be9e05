package carry

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"colod/coordinator/config"
	"colod/internal/util/atomicfile"
)

// This file copies the CD images of a VM to a host that lacks them, such as a new host. That host
// fetches them from the primary's host, because only the receiving host knows its own paths.

// CDRoute is where a host serves the images to the other hosts of a VM.
const CDRoute = "GET /v1/pairs/{name}/cdroms/{index}"

// reserve is the space that a copy leaves free, because disks of other VMs may grow there.
const reserve = 256 << 20

// ServeCD answers a request for [CDRoute].
func ServeCD(w http.ResponseWriter, r *http.Request, p *config.Pair) {
	i, err := strconv.Atoi(r.PathValue("index"))
	if err != nil || i < 0 || i >= len(p.CDROMs) {
		http.NotFound(w, r)
		return
	}
	http.ServeFile(w, r, p.CDROMs[i])
}

// CDFetcher fetches the missing images of one VM. The zero value is ready to use.
type CDFetcher struct {
	mu     sync.Mutex
	busy   bool
	failed error // of the last attempt
}

// Begin returns the job that fetches the missing images, and a sentence for the status. sizes are
// the images' sizes on the primary's host, and host sends requests to that host. The job is nil if
// one is running already, or if nothing is missing. isUnderWay says that an image is missing, and
// that the last attempt to fetch it has not failed.
func (f *CDFetcher) Begin(p *config.Pair, sizes []int64, host http.RoundTripper) (job func(context.Context) error, status string, isUnderWay bool) {
	var missing []int
	for i, path := range p.CDROMs {
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) && len(sizes) == len(p.CDROMs) && sizes[i] > 0 {
			missing = append(missing, i)
		}
	}
	if len(missing) == 0 {
		return nil, "", false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	status = "the CD image " + p.CDROMs[missing[0]] + " is being copied to this host"
	if f.failed != nil {
		status = "the CD image " + p.CDROMs[missing[0]] + " does not exist on this host, and colod cannot copy it: " + f.failed.Error() + "; copy it by hand"
	}
	if f.busy {
		return nil, status, f.failed == nil
	}
	f.busy = true
	return func(ctx context.Context) (err error) {
		for _, i := range missing {
			if err = fetch(ctx, host, fmt.Sprintf("http://colod/v1/pairs/%s/cdroms/%d", p.Name, i), p.CDROMs[i], sizes[i], new(progress)); err != nil {
				break
			}
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		f.busy, f.failed = false, err
		return err
	}, status, f.failed == nil
}

// fetch downloads url to path. The file appears complete or not at all, and never replaces another
// file. A size of 0 accepts any size.
func fetch(ctx context.Context, host http.RoundTripper, url, path string, size int64, count *progress) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	answer, err := host.RoundTrip(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if size = cmp.Or(size, answer.ContentLength); answer.StatusCode != http.StatusOK || answer.ContentLength != size || size <= 0 {
		return fmt.Errorf("the other host does not serve it (%s, %d bytes)", answer.Status, answer.ContentLength)
	}
	count.size.Store(size)
	dir := filepath.Dir(path)
	if err := atomicfile.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err == nil && int64(st.Bavail)*st.Bsize-reserve < size {
		return fmt.Errorf("%s has no room for %d MiB", dir, size>>20)
	}

	// A file without a name leaves nothing behind after a crash.
	part, err := os.OpenFile(dir, unix.O_TMPFILE|os.O_WRONLY, 0o640)
	if err != nil {
		return err
	}
	defer part.Close()
	if _, err := io.CopyN(io.MultiWriter(part, count), answer.Body, size); err != nil {
		return err
	}
	if info, err := part.Stat(); err == nil {
		// If the file system cannot store the mark, the file is never deleted.
		_ = unix.Fsetxattr(int(part.Fd()), fetchedMark, formatMark(info), 0)
	}
	if err := part.Sync(); err != nil {
		return err
	}
	err = unix.Linkat(unix.AT_FDCWD, fmt.Sprintf("/proc/self/fd/%d", part.Fd()), unix.AT_FDCWD, path, unix.AT_SYMLINK_FOLLOW)
	if err != nil && !errors.Is(err, fs.ErrExist) { // another VM may have the same CD
		return err
	}
	return atomicfile.SyncDir(dir)
}

// fetchedMark is the extended attribute of a file that a fetch has made. It holds the file's inode,
// size and time, so that it counts neither for a person's copy nor after the file was overwritten.
const fetchedMark = "user.colod.fetched"

func formatMark(info fs.FileInfo) []byte {
	return fmt.Append(nil, info.Sys().(*syscall.Stat_t).Ino, info.Size(), info.ModTime().UnixNano())
}

// IsFetched reports whether a file is known to be only a copy that colod has fetched from another
// host.
func IsFetched(path string) bool {
	var mark [64]byte
	n, errMark := unix.Lgetxattr(path, fetchedMark, mark[:])
	info, err := os.Lstat(path)
	return errMark == nil && err == nil && bytes.Equal(mark[:n], formatMark(info))
}
