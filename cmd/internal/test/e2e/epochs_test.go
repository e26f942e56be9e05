package e2e

import (
	"fmt"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/deploy/lab"
	"colod/internal/test/must"
)

// TestSecondaryRunsInEpochs: pausing the secondary would race with the next checkpoint, and can
// hang a takeover. So the secondary of a busy VM needs about as much processor time as the primary.
func TestSecondaryRunsInEpochs(t *testing.T) {
	beside(t)
	l := up(t, "runs", lab.Options{Mode: "epoch", Interval: 500 * time.Millisecond})
	redis, err := l.DialVM(t.Context(), 6379)
	must.OK(t, err)
	defer redis.Close()
	_, err = fmt.Fprint(redis, "EVAL \"while true do end\" 0\r\n")
	must.OK(t, err)
	st := status(t, l)
	readUsage := func(host string) time.Duration {
		pid, err := l.FindQEMU(host)
		must.OK(t, err)
		var used unix.Timespec
		must.OK(t, unix.ClockGettime(int32(^pid<<3|2), &used)) // the clock of clock_getcpuclockid(3)
		return time.Duration(used.Nano())
	}
	const enough = 4 * time.Second
	primary, secondary := readUsage(st.Speaker), readUsage(st.Standby)
	must.Come(t, "the primary's work", func() bool { return readUsage(st.Speaker)-primary >= enough })
	used := readUsage(st.Standby) - secondary
	if t.Logf("the secondary has run for %v, while the primary ran for %v", used, enough); used < enough/4 {
		t.Error("it was paused")
	}
}
