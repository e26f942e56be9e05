package e2e

import (
	"os/exec"
	"syscall"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestBusyHostsKeepProtection: busy programs beside the VM, and a load whose answers all differ,
// are no reason to give a secondary up. A campaign shows that for an hour, with the defaults.
func TestBusyHostsKeepProtection(t *testing.T) {
	needLab(t)
	l := up(t, "busy", lab.Options{Disk: "32M", Witness: "etcd", Members: 1})
	for range 4 {
		busy := exec.CommandContext(t.Context(), "sh", "-c", "while :; do :; done")
		busy.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		must.OK(t, busy.Start())
		t.Cleanup(func() { _ = busy.Wait() }) // the end of the test has killed it
	}
	before := status(t, l)
	clients := begin(t, l, working, client.Load{Kind: client.Random})
	span, now := need.Amount(time.Minute, time.Hour), before
	for began := time.Now(); time.Since(began) < span; time.Sleep(time.Second) {
		if now = status(t, l); now.Generation != before.Generation {
			t.Fatalf("the protection has ended after %v: %s\n%s", time.Since(began).Round(time.Second), now.Reason, l.Logs(40))
		}
	}
	answers, checkpoints := finished(t, clients)[0].Rounds, now.Checkpoints.Count-before.Checkpoints.Count
	t.Logf("%d answers and %d checkpoints in %v; reasons: %v", answers, checkpoints, span, now.Checkpoints.Reasons)
	if int64(checkpoints) < answers/2 {
		t.Error("most answers were equal")
	}
}
