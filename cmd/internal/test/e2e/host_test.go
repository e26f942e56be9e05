package e2e

import (
	"strings"
	"testing"

	"colod/deploy/lab"
	"colod/internal/test/must"
	"colod/internal/test/transcript"
)

// runRecipe runs one command from the daily tasks once, and expects a text in its output.
func runRecipe(t *testing.T, l *lab.Lab, host, recipe, want string) {
	t.Helper()
	words := strings.Fields(strings.ReplaceAll(recipe, "web1", "guest"))
	out, errs, err := colod(t, append(words[1:], "--socket", l.Socket(host))...)
	if err != nil || !strings.Contains(out, want) {
		t.Fatalf("%q on %s: %v: %s%s\n%s", words, host, err, errs, out, l.Logs(60))
	}
	t.Logf("%s on %s:\n%s%s", strings.Join(words, " "), host, errs, out)
}

const pageOfTasks = "../../../../docs/operations.md"

// TestOrderlyReboot: the guest operating system shuts down properly, so it keeps what it had not
// written to its disk yet, and boots again.
func TestOrderlyReboot(t *testing.T) {
	beside(t)
	reboot, err := transcript.ReadRecipe(pageOfTasks, "reboot-vm")
	must.OK(t, err)
	l := up(t, "reboot", lab.Options{Disk: "64M"})
	before := awaitRoles(t, l, "", "")
	inVM(t, l, "echo unsynced >/data/note; touch /booted")
	runRecipe(t, l, before.Standby, reboot, "now runs on host "+before.Speaker)
	must.OK(t, l.AwaitVM(t.Context()))
	awaitRoles(t, l, before.Speaker, before.Standby)
	if got := inVM(t, l, "cat /data/note; test ! -e /booted || echo not booted"); strings.TrimSpace(got) != "unsynced" {
		t.Errorf("after the reboot: %q", got)
	}
}

// TestDrainHost: clients stay connected while the primary's host is emptied, loses power, and gets
// its VM back. Meanwhile it runs no QEMU.
func TestDrainHost(t *testing.T) {
	beside(t)
	drain, err := transcript.ReadRecipe(pageOfTasks, "drain")
	must.OK(t, err)
	resume, err := transcript.ReadRecipe(pageOfTasks, "resume-host")
	must.OK(t, err)
	l := up(t, "drain", lab.Options{Disk: "64M", Witness: "etcd"})
	before := awaitRoles(t, l, "", "")
	host := before.Speaker
	clients := begin(t, l, working, ordinary()...)

	runRecipe(t, l, host, drain, "Moved away: guest")
	unbroken(t, clients, "drain")
	fault(t, l, lab.KillHost, host)
	fault(t, l, lab.Heal, host)
	typed(t, l, host, "status guest --json", "this host is drained") // its new daemon answers
	typed(t, l, before.Standby, "protect guest --timeout 20s", "host "+host+" is drained")
	if st, err := l.HostStatus(t.Context(), host); err != nil || st.VM != nil {
		t.Errorf("the drained host after its reboot: %+v, %v", st, err)
	}

	runRecipe(t, l, host, resume, "Moved back: guest")
	awaitRoles(t, l, host, before.Standby)
	unbroken(t, clients, "resume")
}
