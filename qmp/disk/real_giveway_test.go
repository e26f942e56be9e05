package disk

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"colod/internal/test/must"
)

// busyGuest is a monitor whose VM has waited for its disks all the time. It counts other commands.
type busyGuest struct {
	QMP
	began time.Time
	ran   map[string]int
}

func (g *busyGuest) Run(ctx context.Context, command string, args, result any) error {
	if g.ran[command]++; command == "query-blockstats" {
		return json.Unmarshal(fmt.Appendf(nil, `[{"stats": {"wr_total_time_ns": %d}}]`, time.Since(g.began)), result)
	}
	if command == "blockdev-mirror" || command == "blockdev-backup" {
		// The job is limited from its start, so that the copy lasts long enough on any machine.
		args.(obj)["speed"] = 32 << 20
	}
	return g.QMP.Run(ctx, command, args, result)
}

// TestRealCopyGivesWay: both kinds of copy rest beside a busy VM, and are still complete.
func TestRealCopyGivesWay(t *testing.T) {
	for _, compares := range []bool{false, true} {
		a, b := newHost(t, "a", Raw), newHost(t, "b", Raw)
		a.makeImages()
		a.launch(false)
		a.write(0, 1, "0", "32M")
		x := prepare(t, a, b)
		s := Sync{Sock: x.sock(), Session: x.session}
		if compares {
			s.Compare = x.compare()
		}
		q := &busyGuest{QMP: a.qemu.Monitor(), began: time.Now(), ran: map[string]int{}}
		done, err := a.layout.Start(testContext(t, time.Minute), q, s)
		must.OK(t, err)
		if done.Changed != compares || q.ran["job-pause"] == 0 {
			t.Errorf("%+v after %v", done, q.ran)
		}
		x.cut()
		a.end()
		b.end()
		if a.digest(0) != b.digest(0) {
			t.Error("the images differ")
		}
	}
}

func TestComparisonGivesWay(t *testing.T) {
	q := &busyGuest{began: time.Now(), ran: map[string]int{}}
	load := vmLoad{q: q}
	if !load.admit(t.Context(), 3) {
		t.Error("a chunk is refused before the guest is known to be busy")
	}
	time.Sleep(loadInterval)
	if load.admit(t.Context(), 1) || !load.admit(t.Context(), 0) {
		t.Error("beside a busy guest, not exactly one chunk is read at a time")
	}
}
