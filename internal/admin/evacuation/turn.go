package evacuation

import (
	"context"
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// awaitTurn waits until no other drain or resume of this host runs, and keeps them waiting until end.
//
// It locks the daemon's lock file, which needs no write, outlasts a restart of colod, and ends with
// this process. The daemon holds that file by flock, which Linux keeps apart from these locks.
// A host that has no such lock is drained without it.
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
		if err := sleep(ctx); err != nil {
			f.Close()
			return nil, explainEnd(ctx, err)
		}
	}
}
