package client

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"
)

// What a client of the kind FileLoad is doing, in Report.Last.
const (
	FilesChanging = "changing"
	FilesChecking = "checking"
)

// fileLoad is the client of the kind FileLoad (load.go). It makes the VM write, receive and read
// files at the same time, and then check every byte of them, round after round. The files of the
// round before are checked again, so those that were sent to a secondary are checked after it has
// taken over.
func fileLoad(ctx context.Context, l Load, m *meter) error {
	files := Files{Dial: func(ctx context.Context, port int) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "tcp", l.address(port))
	}}
	size, rate := cmp.Or(l.Size, 8<<20), int64(l.Rate)
	m.update(func(r *Report) { r.Open = true })
	var earlier []File
	for round := uint64(0); !m.stopping() && (l.Count == 0 || round < uint64(l.Count)); round++ {
		m.update(func(r *Report) { r.Last = FilesChanging })
		written, err := changeFiles(ctx, files, l.Disk, 3*round, size, rate)
		if err != nil {
			return err
		}
		m.update(func(r *Report) { r.Last = FilesChecking })
		if err := checkAndRemove(ctx, files, earlier, written, size); err != nil {
			return err
		}
		m.update(func(r *Report) { r.Rounds, r.Bytes = r.Rounds+1, r.Bytes+size*int64(len(earlier)+len(written)) })
		earlier = written
	}
	return checkAndRemove(ctx, files, earlier, nil, size)
}

// filesPatience bounds a step of fileLoad, which may span a loss and a first copy on emulated
// hosts.
const filesPatience = 10 * time.Minute

// changeFiles makes files with the numbers from first on, and reads the disk's file of the round
// before.
func changeFiles(ctx context.Context, files Files, disk bool, first uint64, size, rate int64) ([]File, error) {
	ctx, cancel := context.WithTimeout(ctx, filesPatience)
	defer cancel()
	written := []File{{"memory", first}, {"memory", first + 1}, {"disk", first + 2}}
	var errs [4]error
	var loads sync.WaitGroup
	loads.Go(func() { errs[0] = files.Write(ctx, written[0], size, rate) })
	loads.Go(func() { errs[1] = files.Upload(ctx, written[1], size, rate) })
	if disk {
		loads.Go(func() { errs[2] = files.Write(ctx, written[2], size, rate) })
	}
	if disk && first > 0 {
		loads.Go(func() { errs[3] = files.Read(ctx, File{"disk", first - 1}, size, rate) })
	}
	loads.Wait()
	if !disk {
		written = written[:2]
	}
	return written, errors.Join(errs[:]...)
}

// checkAndRemove checks that the VM has exactly these files, and removes the earlier ones.
func checkAndRemove(ctx context.Context, files Files, earlier, latest []File, size int64) error {
	ctx, cancel := context.WithTimeout(ctx, filesPatience)
	defer cancel()
	want := map[File]int64{}
	for _, f := range slices.Concat(earlier, latest) {
		want[f] = size
	}
	if err := files.Check(ctx, want); err != nil {
		return err
	}
	for _, f := range earlier {
		if err := files.Remove(ctx, f); err != nil {
			return err
		}
	}
	return nil
}
