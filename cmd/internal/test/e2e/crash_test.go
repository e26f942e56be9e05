package e2e

import (
	"context"
	"testing"
	"time"

	"colod/deploy/lab"
)

// TestRebootAfterCrash: colod reboots a protected VM whose kernel panics. A long run also hangs
// it.
func TestRebootAfterCrash(t *testing.T) {
	beside(t)
	l := up(t, "crash", lab.Options{Crashes: true})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	id := ""
	if long {
		id = crash(ctx, t, l, "hang", hangs, id)
	}
	crash(ctx, t, l, "panic", panics, id)
}

// crash has a protected VM crash by a command in it, and waits until it serves clients and is
// protected again, without a person. ID is that of the crash before.
func crash(ctx context.Context, t *testing.T, l *lab.Lab, kind, command, id string) string {
	t.Helper()
	before := status(t, l)
	inVM(t, l, "echo 0 > /proc/sys/kernel/panic; "+command) // this VM would reboot at once, ordinary ones do not
	start := time.Now()
	st := before
	for len(st.Crashes) == 0 || st.Crashes[0].ID == id || st.Halted != "" {
		if ctx.Err() != nil {
			t.Fatalf("the guest is not rebooted: %+v\n%s", st, l.Logs(40))
		}
		time.Sleep(100 * time.Millisecond)
		st = status(t, l)
	}
	rebooted := time.Since(start)
	if err := l.AwaitVM(ctx); err != nil {
		t.Fatalf("%v\n%s", err, l.Logs(40))
	}
	served := time.Since(start)
	if err := l.AwaitState(ctx, "protected"); err != nil {
		t.Fatalf("%v\n%s", err, l.Logs(40))
	}
	t.Logf("%s: rebooted after %.1f s, served after %.1f s, protected after %.1f s; generation %d, before %d", kind, rebooted.Seconds(), served.Seconds(),
		time.Since(start).Seconds(), status(t, l).Generation, before.Generation)
	if got := st.Crashes[0].Kind; got != kind {
		t.Errorf("the crash is of kind %s, want %s", got, kind)
	}
	return st.Crashes[0].ID
}

// panics has Linux crash when the answer to the command is out.
const panics = "(sleep 0.3; echo c > /proc/sysrq-trigger) > /dev/null 2>&1 < /dev/null &"

// hangs starts the machine's watchdog device, which nobody feeds.
const hangs = "wget -q -O - --post-data= http://127.0.0.1/watchdog"
