package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/deploy/lab"
	"colod/internal/test/must"
)

// reloadWith changes a host's file, and types colod reload there.
func reloadWith(t *testing.T, l *lab.Lab, host string, edit func(string) string) error {
	t.Helper()
	file := filepath.Join(l.Dir(), host, "colod.yaml")
	text, err := os.ReadFile(file)
	must.OK(t, err)
	must.OK(t, os.WriteFile(file, []byte(edit(string(text))), 0o644))
	return l.Operate(t.Context(), host, "reload")
}

// awaitVMProtected waits until host says that it has the primary of a VM, which is protected in
// a generation after the given one.
func awaitVMProtected(t *testing.T, l *lab.Lab, host, name string, after uint64) api.PairStatus {
	t.Helper()
	for deadline := time.Now().Add(4 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
		st, err := api.NewClient(l.Socket(host)).Status(t.Context())
		must.OK(t, err)
		for _, p := range st.Pairs {
			if p.Pair == name && p.Speaker == host && p.Generation > after && p.Protected() && p.VM != nil {
				return p
			}
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s is not protected after generation %d: %+v\n%s", name, after, st.Pairs, l.Logs(60))
		}
	}
}

// TestReload adds, changes and removes a second VM while clients use the first VM, which keeps its
// generation. Then the first VM's own entry needs a new secondary, before and after a takeover, and
// its clients go on.
func TestReload(t *testing.T) {
	beside(t)
	l := up(t, "reload", lab.Options{Disk: "32M", Timeout: 2 * time.Second})
	s := begin(t, l, working, ordinary()...)
	name := status(t, l).Pair
	first := awaitVMProtected(t, l, lab.HostA, name, 0)

	// The second VM has no system: its firmware looks for one.
	var entry string
	must.OK(t, reloadWith(t, l, lab.HostB, func(text string) string {
		accel, _ := l.Accel()
		entry = fmt.Sprintf("  - name: second\n%s    network: {bridge: %s, tap: second0, mac: \"52:54:00:99:99:99\"}\n"+
			"    vm: {accel: %s, cpu: %q, memory: 64M, grace: 0s, env: {LD_PRELOAD: %q}}\n    mode: lockstep\n",
			regexp.MustCompile(`    nodes:\n(      - .*\n)+`).FindString(text), lab.Bridge, accel, l.CPU(), l.Shim())
		return text + entry
	}))
	must.OK(t, reloadWith(t, l, lab.HostA, func(text string) string { return text + entry }))
	second := awaitVMProtected(t, l, lab.HostA, "second", 0)

	changed := strings.Replace(entry, "lockstep", "epoch", 1)
	for _, host := range []string{lab.HostB, lab.HostA} { // the first edit changes both hosts
		must.OK(t, reloadWith(t, l, host, strings.NewReplacer(entry, changed).Replace))
		if now := awaitVMProtected(t, l, lab.HostA, "second", 0); now.Generation != second.Generation || !strings.HasPrefix(now.Mode, "epoch") {
			t.Errorf("after the reload on %s, the second guest has another generation, or the mode %s", host, now.Mode)
		}
	}
	remove := strings.NewReplacer(changed, "").Replace
	if err := reloadWith(t, l, lab.HostA, remove); err == nil || !strings.Contains(err.Error(), "second: NOT removed: it runs here") {
		t.Errorf("removal of a running guest: %v", err)
	}
	must.OK(t, l.Operate(t.Context(), lab.HostA, "delete", "second", "--keep-entry", "--yes"))
	for _, host := range l.Hosts() {
		must.OK(t, reloadWith(t, l, host, remove))
		if out, err := l.Command(t.Context(), host, "ip", "-brief", "link").CombinedOutput(); err != nil || strings.Contains(string(out), "second0") {
			t.Errorf("devices of %s: %s, %v", host, out, err)
		}
	}
	if now := awaitVMProtected(t, l, lab.HostA, name, 0); now.Generation != first.Generation {
		t.Errorf("the first guest was touched: generation %d, then %d\n%s", first.Generation, now.Generation, l.Logs(60))
	}

	changeOwnEntry := func(primary, encryption string) {
		before := awaitVMProtected(t, l, primary, name, first.Generation-1)
		must.OK(t, l.Operate(t.Context(), primary, "set", name, "encryption="+encryption))
		if first = awaitVMProtected(t, l, primary, name, before.Generation); first.VM.PID != before.VM.PID {
			t.Errorf("after the reload on %s, the first guest has another QEMU", primary)
		}
	}
	changeOwnEntry(lab.HostA, "tls")
	fault(t, l, lab.KillQEMU, lab.HostA)
	changeOwnEntry(lab.HostB, "plain") // with connections that have lived through a takeover
	fault(t, l, lab.KillQEMU, lab.HostB)
	awaitVMProtected(t, l, lab.HostA, name, first.Generation)
	t.Logf("clients waited %.0f ms", silence(finished(t, s)))
}
