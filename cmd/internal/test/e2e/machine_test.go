package e2e

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/image"
	"colod/internal/hardware"
	"colod/internal/sys/hostnet"
	"colod/internal/test/must"
)

// TestMachineIsChosenAtBoot: a VM on a narrow bridge is told its MTU, so its large responses
// arrive. Its later copies get the same machine, although the bridges have changed by then.
func TestMachineIsChosenAtBoot(t *testing.T) {
	beside(t)
	l := up(t, "machine", lab.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	run := func(host string, argv ...string) {
		t.Helper()
		if out, err := l.Command(ctx, host, argv...).CombinedOutput(); err != nil {
			t.Fatalf("%q: %v: %s\n%s", argv, err, out, l.Logs(20))
		}
	}
	setMTU := func(mtu string) {
		for _, host := range l.Hosts() {
			run(host, "ip", "link", "set", "lan0", "mtu", mtu)
		}
	}
	check := func(when string) {
		t.Helper()
		must.OK(t, l.AwaitVM(ctx))
		must.OK(t, l.AwaitState(ctx, "protected"))
		run(lab.Client, "curl", "-sSf", "-m", "60", "-o", "/dev/null", "http://"+image.IPv4+"/static/100000")
		for _, host := range l.Hosts() {
			pid, err := l.FindQEMU(host)
			must.OK(t, err)
			got := hardware.ReadTraits(strings.Split(readFile(fmt.Sprintf("/proc/%d/cmdline", pid)), "\x00"))
			if !got.NoVAPIC || !slices.Equal(slices.Collect(maps.Values(got.MTUs)), []uint16{1400}) {
				t.Errorf("%s, the copy on %s has %+v", when, host, got)
			}
		}
	}
	st, err := l.Status(ctx)
	must.OK(t, err)
	setMTU("1400")
	must.Come(t, "the loss of the secondary's network", func() bool { return hasLostNetwork(l) })
	must.OK(t, l.Operate(ctx, st.Speaker, "reboot", st.Pair))
	check("after its start")
	awaitNetworks(t, l)
	setMTU("1500")
	must.OK(t, l.Operate(ctx, st.Speaker, "migrate", st.Pair))
	check("after a move")

	// The former primary's host has the secondary now.
	for _, host := range l.Hosts() {
		pid, err := l.FindQEMU(host)
		must.OK(t, err)
		if score := readFile(fmt.Sprintf("/proc/%d/oom_score_adj", pid)); strings.HasPrefix(score, "1000") != (host == st.Speaker) {
			t.Errorf("the OOM score on %s is %s", host, score)
		}
	}
	run(st.Speaker, "ip", "link", "set", "lan0", "mtu", "1300")
	must.Come(t, "a word of the small MTU", func() bool {
		now, err := l.HostStatus(ctx, st.Speaker)
		return err == nil && strings.Contains(now.Unreachable, "is 1300, and the VM uses 1400")
	})
}

// TestTimeoutOutlastsAPulledCable: with the timeout that setup chooses for a bond, the longest
// interruption of one costs no secondary.
func TestTimeoutOutlastsAPulledCable(t *testing.T) {
	beside(t)
	l := up(t, "cable", lab.Options{Timeout: hostnet.BondTimeout})
	before := status(t, l)
	for range 5 {
		watched(t, l, load(), 2*time.Second, func(mark func()) {
			mark()
			breakLab(t, l, lab.Fault{Kind: lab.Blip, Path: lab.AllPaths, For: 850 * time.Millisecond})
		})
		if now := status(t, l); now.Generation != before.Generation {
			t.Fatalf("the protection was lost\n%s", l.Logs(30))
		}
	}
}
