package e2e

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/internal/test/must"
)

// TestClientsNetwork: the host's bridge is made again, and then the cable to the clients is pulled.
// Clients keep their connections, and hear nothing for a moment only: colod puts the VM's port
// back, and gives the VM to the host that clients reach.
func TestClientsNetwork(t *testing.T) {
	sharing(t)
	l := protected(t)
	giveUpIfFailed(t, l)
	s := begin(t, l, working, ordinary()...)
	before, err := l.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	host := before.Speaker

	remake := "ip link del br0 && ip link add br0 type bridge mcast_snooping 0 forward_delay 0 && ip link set lan0 master br0 && ip link set br0 up"
	unbroken(t, s, "before")
	if out, err := l.Command(t.Context(), host, "sh", "-c", remake).CombinedOutput(); err != nil {
		t.Fatalf("make the bridge again: %v: %s", err, out)
	}
	quiet := pause(t, s)
	t.Logf("the bridge was made again: silence of %.0f ms", quiet)
	if quiet > 10000 {
		t.Errorf("clients heard nothing for %.0f ms after the bridge was made again", quiet)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	if err := l.AwaitState(ctx, "protected"); err != nil { // on a slow machine the VM may have moved meanwhile
		t.Fatal(err)
	}
	if before, err = l.Status(ctx); err != nil {
		t.Fatal(err)
	}
	host = before.Speaker
	unbroken(t, s, "before the cable is pulled")
	if _, err := l.Fault(ctx, lab.CutLAN, host); err != nil {
		t.Fatal(err)
	}
	for now := before; now.Speaker == host || now.Speaker == ""; {
		if now, err = l.Status(ctx); err != nil && ctx.Err() != nil {
			t.Fatalf("the guest stays on the node without a cable: %v", err)
		}
		if err != nil {
			now = before
		}
		time.Sleep(20 * time.Millisecond)
	}
	quiet = pause(t, s)
	t.Logf("the cable was pulled: silence of %.0f ms", quiet)
	if quiet > 10000 {
		t.Errorf("clients heard nothing for %.0f ms after the cable was pulled", quiet)
	}
	if err := l.AwaitState(ctx, "protected"); err != nil {
		t.Fatal(err)
	}
	out, err := l.Command(t.Context(), host, program, "migrate", "guest", "--socket", l.Socket(host)).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "lan0 has no carrier") {
		t.Errorf("a switchover to the node without a cable: %v: %s", err, out)
	}
	fault(t, l, lab.Heal, "")
	awaitNetworks(t, l)
	finished(t, s)
}

// hasLostNetwork reports whether a host's network counts as lost. That outlasts its repair, which
// the status shows at once.
func hasLostNetwork(l *lab.Lab) bool {
	return slices.ContainsFunc(l.Hosts(), func(host string) bool {
		log := readFile(filepath.Join(l.Dir(), host, "colod.log"))
		return strings.LastIndex(log, "clients cannot reach the VM on this host") > strings.LastIndex(log, "clients can reach the VM on this host again")
	})
}

// awaitNetworks waits until no move is refused because of a network that has been repaired.
func awaitNetworks(t *testing.T, l *lab.Lab) {
	t.Helper()
	must.Come(t, "the return of the clients' network", func() bool { return !hasLostNetwork(l) })
}

// pause waits until every client is served again, and returns the longest time (ms) that one has
// waited since the last mark.
func pause(t *testing.T, s *client.Session) float64 {
	t.Helper()
	reports, err := s.Report()
	if err != nil {
		t.Fatal(err)
	}
	had := map[string]int64{}
	for _, r := range reports {
		had[r.Name] = r.Bytes
	}
	if _, err := s.Await(time.Minute, func(r client.Report) bool { return r.Bytes > had[r.Name] }); err != nil {
		t.Fatal(err)
	}
	longest := 0.0
	for _, r := range unbroken(t, s, "after the fault") {
		longest = max(longest, r.PauseMS)
	}
	return longest
}
