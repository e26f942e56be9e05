package e2e

import (
	"context"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/image"
)

// TestAgentAfterReboot: the guest agent answers after a reboot and a takeover. That is where the
// fault strikes that qmp.AgentArgs describes. Packed queues prevent it for the port of vm.agent, and
// the secondary's reset for the default port.
//
// The fault needs a secondary that knows the queues from before the reboot, and that takes over
// between the kernel's reset of the device and the loading of its driver. So a checkpoint must take
// it past that reset, which happens only if it lags. The VM loads the driver when the test asks.
func TestAgentAfterReboot(t *testing.T) {
	beside(t)
	t.Run("configured port", func(t *testing.T) { askAgentAfterReboot(t, true) })
	t.Run("default port", func(t *testing.T) { askAgentAfterReboot(t, false) })
}

func askAgentAfterReboot(t *testing.T, isConfigured bool) {
	l := up(t, "agent", lab.Options{Mode: "epoch", Interval: 500 * time.Millisecond, Accel: "tcg", Agent: isConfigured, LateAgent: true})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	told := func() (*lab.Status, bool) {
		st, err := l.Status(ctx)
		return st, err == nil && st.Clock != nil && st.Clock.LagMS != nil
	}
	// answers has the VM load the port's driver, and waits until the agent has told the VM's
	// clock.
	answers := func(when string) *lab.Status {
		t.Helper()
		if out, err := l.Command(ctx, lab.Client, "curl", "-sSf", "-d", "", "http://"+image.IPv4+"/agent").CombinedOutput(); err != nil {
			t.Fatalf("%s the guest does not load the driver: %v: %s\n%s", when, err, out, l.Logs(40))
		}
		for start := time.Now(); ; time.Sleep(200 * time.Millisecond) {
			st, ok := told()
			if ok {
				t.Logf("%s the agent on node %s answers after %.1f s; the guest's clock is %.0f ms behind", when, st.Speaker, time.Since(start).Seconds(), *st.Clock.LagMS)
				return st
			}
			if ctx.Err() != nil {
				t.Fatalf("%s the agent does not answer: %+v\n%s", when, st, l.Logs(40))
			}
		}
	}
	checkpoint := func() {
		t.Helper()
		if err := l.Checkpoint(ctx); err != nil {
			t.Fatal(err)
		}
	}
	st := answers("at first")
	checkpoint()
	if err := l.Operate(ctx, st.Speaker, "reset", st.Pair); err != nil {
		t.Fatal(err)
	}
	if err := l.AwaitVM(ctx); err != nil {
		t.Fatal(err)
	}
	checkpoint()
	if _, ok := told(); ok {
		t.Fatal("the port's driver is loaded before the takeover: this shows nothing")
	}
	said, err := l.Fault(ctx, lab.KillHost, "")
	if err != nil {
		t.Fatal(err)
	}
	t.Log(said)
	if now := answers("after the takeover"); now.Speaker == st.Speaker {
		t.Errorf("node %s still has the primary", st.Speaker)
	}
}
