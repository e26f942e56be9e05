package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/deploy/lab"
)

// backInTime goes back to a snapshot after the host that took it has lost the VM: the disks are
// those of that moment, and a program in the VM's memory counts on from there. In full it goes
// forth and back again while both hosts lose power: when the VM is being shut down, and when it
// has been given its other disks. Each time it comes up by itself with one of the two states, and
// both hosts have that.
func backInTime(t *testing.T, l *lab.Lab) {
	st := awaitRoles(t, l, "", "")
	log := func() string { t.Helper(); return inVM(t, l, "cat /data/log") }
	run := func(v any, args ...string) {
		t.Helper()
		out, errs, err := colod(t, append(args, "--json", "--socket", l.Socket(st.Speaker))...)
		if err == nil {
			err = json.Unmarshal([]byte(out), v)
		}
		if err != nil {
			t.Fatalf("colod %s: %v: %s%s\n%s", strings.Join(args, " "), err, out, errs, l.Logs(60))
		}
	}
	inVM(t, l, "echo before >> /data/log && sync")
	old := log()
	// Only memory has what it counts.
	inVM(t, l, "setsid sh -c 'n=0; while sleep 0.1; do n=$((n+1)); echo $n > /count.new; mv /count.new /count; done' > /dev/null 2>&1 < /dev/null &")
	counted := func() (n int) {
		t.Helper()
		if _, err := fmt.Sscan(inVM(t, l, "sleep 0.3; cat /count"), &n); err != nil {
			t.Fatal(err)
		}
		return n
	}
	var taken, replaced api.Snapshot
	first := counted()
	run(&taken, "snapshot", "create", st.Pair, "before-update", "--memory")
	if len(taken.Nodes) != 2 || !taken.Memory {
		t.Errorf("the snapshot is on %q only, with memory: %v", taken.Nodes, taken.Memory)
	}
	clone := filepath.Join(t.TempDir(), "clone.qcow2")
	var cloned []any
	run(&cloned, "snapshot", "clone", st.Pair, taken.Name, clone)
	if len(cloned) != 1 || readFile(clone) == "" || readFile(clone) != readFile(taken.Disks[0].Path) {
		t.Errorf("the clone is not the snapshot: %v", cloned)
	}
	inVM(t, l, "echo update >> /data/log && dd if=/dev/urandom of=/data/update bs=1M count=4 2> /dev/null && sync")
	updated := log()
	st = status(t, l) // saving the memory has changed the record
	fault(t, l, lab.KillQEMU, st.Speaker)
	awaitPrimary(t, l, st)
	st = awaitRoles(t, l, "", "")

	began, last := time.Now(), counted()
	run(&replaced, "snapshot", "rollback", st.Pair, taken.Name, "--yes")
	t.Logf("rolled back after %.1f s", time.Since(began).Seconds())
	if err := l.AwaitVM(t.Context()); err != nil || replaced.Booted != "" {
		t.Fatalf("%v, booted: %s\n%s", err, replaced.Booted, l.Logs(60))
	}
	if now := counted(); now <= first || now == counted() {
		t.Errorf("the guest has counted to %d, and was saved after %d; before the rollback it was at %d", now, first, last)
	}
	if got := log(); got != old {
		t.Fatalf("after the rollback the guest has %q, want %q", got, old)
	}
	typed(t, l, lab.HostA, "disk verify", "are equal")

	var cuts []string
	if long {
		cuts = []string{"shutting the VM down", "starting the VM"}
	}
	for _, at := range cuts {
		st = awaitRoles(t, l, "", "")
		cut := errors.New("the power is cut")
		ctx, cancel := context.WithCancelCause(t.Context())
		_, err := api.NewClient(l.Socket(st.Speaker)).Rollback(ctx, st.Pair, replaced.Name, api.RollbackRequest{}, func(p api.SnapshotProgress) {
			if strings.HasPrefix(p.What, at) {
				powerOff(t, l, []string{lab.HostA, lab.HostB})
				cancel(cut)
			}
		})
		if !errors.Is(context.Cause(ctx), cut) {
			t.Fatalf("the rollback ended before the power was cut: %v\n%s", err, l.Logs(60))
		}
		for _, host := range []string{lab.HostA, lab.HostB} {
			fault(t, l, lab.Heal, host)
		}
		if err := l.AwaitVM(t.Context()); err != nil {
			t.Fatalf("power cut at %q: %v\n%s", at, err, l.Logs(80))
		}
		awaitRoles(t, l, "", "")
		if got := log(); got != updated && (got != old || at == "starting the VM") {
			t.Errorf("power cut at %q: the guest has %q, want %q", at, got, updated)
		}
		typed(t, l, lab.HostA, "disk verify", "are equal")
	}
}
