package evacuation

import (
	"context"
	"errors"
	"net/http"
	"os"

	"golang.org/x/sys/unix"

	"colod/coordinator/api"
	"colod/coordinator/site/hostapi"
	"colod/internal/util/bounded"
)

// This file has what a drain or a resume waits for: other drains and resumes of the host, and
// operations on its VMs.

// awaitTurn waits until no other drain or resume of this host runs. Later ones wait until the
// caller calls end.
//
// It takes an open file description lock on the daemon's lock file. That lock needs no write to the
// disk, outlasts a restart of colod, and ends with this process. The daemon holds the same file
// with flock, which Linux keeps apart from this kind of lock. If the file cannot be locked at all,
// the host is drained without the lock.
func (j *Job) awaitTurn(ctx context.Context) (end func(), err error) {
	f, err := os.OpenFile(string(j.daemon)+".lock", os.O_RDWR, 0)
	if err != nil {
		return func() {}, nil
	}
	for first := true; ; first = false {
		err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
		if !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EACCES) {
			return func() { f.Close() }, nil
		}
		if first {
			j.show("waiting until another colod host drain or resume has ended")
		}
		if err := bounded.Sleep(ctx, pollEvery); err != nil {
			f.Close()
			return nil, explainEnd(ctx, err)
		}
	}
}

// awaitVMs waits until no VM is about to move to this host or has an operation under way, and no VM
// is being copied from this host. With toHere, it also waits for the copies from other hosts. It
// returns the host's status. It does not wait for backups, because a host must be able to get rid
// of its VMs.
func (j *Job) awaitVMs(ctx context.Context, toHere bool) (*api.NodeStatus, error) {
	for shown := ""; ; {
		st, err := j.daemon.FetchStatus(ctx)
		if err != nil {
			return nil, err
		}
		step := ""
		for _, p := range st.Pairs {
			obstacles := []string{hostapi.Operation}
			if p.Speaker == j.Host || toHere {
				obstacles = append(obstacles, hostapi.Copy)
			}
			if busy := j.explainBusy(ctx, p.Pair, obstacles...); busy != "" {
				step = "waiting for " + p.Pair + ": " + busy
			}
		}
		if step == "" {
			return j.daemon.FetchStatus(ctx)
		} else if step != shown {
			j.show(step)
		}
		if shown = step; bounded.Sleep(ctx, pollEvery) != nil {
			return nil, ctx.Err()
		}
	}
}

// explainBusy returns what the VM is busy with, or "". If the daemon does not answer the question,
// the VM counts as not busy.
func (j *Job) explainBusy(ctx context.Context, vm string, obstacles ...string) string {
	var a hostapi.WaitAnswer
	_ = j.daemon.Call(ctx, http.MethodPost, "/v1/pairs/"+vm+"/wait", hostapi.WaitRequest{For: obstacles, Done: true}, &a)
	return a.Busy
}
