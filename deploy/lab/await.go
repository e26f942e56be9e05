package lab

import (
	"context"
	"fmt"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/util/bounded"
)

// patience is how long a VM may take to reach a state, apart from the time in which disks are
// copied.
const patience = 3 * time.Minute

// AwaitState returns once the VM is in the given state, and reports the states on the way, and the
// progress of long disk copies.
func (l *Lab) AwaitState(ctx context.Context, want string) error {
	return l.awaitState(ctx, want, l.progress)
}

func (l *Lab) awaitState(ctx context.Context, want string, progress func(string)) error {
	start, last, end := time.Now(), "", time.Now().Add(patience)
	var copying diskCopy
	for {
		st, err := l.Status(ctx)
		if err == nil {
			if now := pair.Word(st.State) + ": " + st.Reason; now != last {
				progress(now)
				last = now
			}
			if st.State == want {
				return nil
			}
			if copying.advanced(st, progress) {
				end = time.Now().Add(patience)
			}
		}
		if time.Now().After(end) || ctx.Err() != nil {
			return fmt.Errorf("wait for state %s: it is %s", want, orNone(last))
		}
		_ = bounded.Sleep(ctx, min(50*time.Millisecond+time.Since(start)/20, 250*time.Millisecond)) // asking costs the hosts, too
	}
}

// diskCopy follows the copies of a VM's disks.
type diskCopy struct {
	at   api.DiskCopy
	told time.Time
}

// tellEvery is the time between two progress messages about a long disk copy.
const tellEvery = 10 * time.Second

// advanced reports whether a copy has come further, and prints its progress now and then.
func (c *diskCopy) advanced(st *Status, progress func(string)) bool {
	if st.Disks == nil || st.Disks.Copying == nil {
		c.told = time.Now()
		return false
	}
	now := *st.Disks.Copying
	if now.Disk == c.at.Disk && now.Comparing == c.at.Comparing && now.Done == c.at.Done {
		return false
	}
	c.at = now
	if time.Since(c.told) >= tellEvery {
		c.told = time.Now()
		what := "copied to"
		if now.Comparing {
			what = "compared with"
		}
		progress(fmt.Sprintf("disk %d: %d of %d MiB %s the other host", now.Disk, now.Done>>20, now.Total>>20, what))
	}
	return true
}
