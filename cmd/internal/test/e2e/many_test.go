package e2e

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/guest"
	"colod/internal/test/must"
)

func awaitAll(t *testing.T, l *lab.Lab) map[string]lab.Status {
	t.Helper()
	all, err := lab.AwaitSite(t.Context(), l)
	if err != nil {
		t.Fatalf("%v\n%s", err, l.Logs(40))
	}
	return all
}

func runOnHost(t *testing.T, l *lab.Lab, host string, args ...string) string {
	t.Helper()
	out, err := l.Command(t.Context(), host, append([]string{program, "--socket", l.Socket(host)}, args...)...).CombinedOutput()
	if err != nil && args[0] != "status" { // whose exit status is a verdict
		t.Fatalf("colod %v: %v: %s", args, err, out)
	}
	return string(out)
}

// awaitAnswers returns when each client has heard from its VM anew, and none has lost a byte.
func awaitAnswers(t *testing.T, s *client.Session, what string) {
	t.Helper()
	for range 3 { // an answer may be from before the fault
		had := map[string]int64{}
		for _, r := range unbroken(t, s, what) {
			had[r.Name] = r.Bytes
		}
		_, err := s.Await(2*time.Minute, func(r client.Report) bool { return r.Bytes > had[r.Name] })
		must.OK(t, err)
	}
}

// TestEightVMs: stalls cost nothing, a broken link moves no VM, and the copies after a host's
// return wait in order.
func TestEightVMs(t *testing.T) {
	needLab(t) // and no other lab beside it
	const timeout = 500 * time.Millisecond
	l := up(t, "eight", lab.Options{VMs: 8, Defaults: true, Disk: "64M", Wire: "1gbit", Timeout: timeout})
	var loads []client.Load
	for _, g := range lab.ListVMs(l) {
		loads = append(loads, client.Load{Kind: client.Redis, Name: g.Name, Host: g.IPv4, Rate: 1})
	}
	s := begin(t, l, working, loads...)
	runOnHost(t, l, lab.HostA, "set", "guest8", "start.order=1")
	runOnHost(t, l, lab.HostA, "migrate", "guest2")
	runOnHost(t, l, lab.HostA, "migrate", "guest3")
	before := awaitAll(t, l)

	for i := range rounds(4, 20) {
		breakLab(t, l, lab.Fault{Kind: lab.Blip, Path: lab.AllPaths, For: timeout + time.Duration(i%4)*250*time.Millisecond})
		awaitAnswers(t, s, "a stall")
	}
	for name, st := range awaitAll(t, l) {
		if st.Generation != before[name].Generation {
			t.Fatalf("a stall has cost %s its protection\n%s", name, l.Logs(60))
		}
	}

	fault(t, l, lab.Partition, "")
	for name, was := range before {
		must.Come(t, name+" alone", func() bool { return lab.ReadPrimaries(t.Context(), l)[name].Generation > was.Generation })
	}
	awaitAnswers(t, s, "a broken link")
	fault(t, l, lab.Heal, "")
	for name, st := range awaitAll(t, l) {
		if st.Speaker != before[name].Speaker {
			t.Errorf("a broken link has moved %s", name)
		}
	}

	fault(t, l, lab.KillHost, lab.HostA)
	awaitAnswers(t, s, "a lost host")
	fault(t, l, lab.Heal, "")
	must.Come(t, "a place and a forecast in the status", func() bool {
		text := runOnHost(t, l, lab.HostB, "status")
		return !strings.Contains(text, "Fix that cause") && strings.Contains(text, "waits in place 5; all VMs of host b are protected in about")
	})
	after, earlier := awaitAll(t, l), 0
	for _, st := range after {
		if st.Since.Before(after["guest8"].Since) {
			earlier++
		}
	}
	if earlier > 1 { // two copies share a link that one does not fill
		t.Errorf("%d VMs were protected before the first of start.order", earlier)
	}
	finished(t, s)
}

// TestWhoCanServeWins: a host loses the card for its clients and the other host, and still reaches
// the witness.
func TestWhoCanServeWins(t *testing.T) {
	beside(t)
	l := up(t, "serve", lab.Options{Witness: "etcd"})
	s := begin(t, l, working, ordinary()...)
	setPorts := func(host, state string) {
		cmd := exec.CommandContext(t.Context(), "ip", "-n", "colod-"+l.Name+"-sw", "-batch", "-")
		cmd.Stdin = strings.NewReader(fmt.Sprintf("link set lan-%s %s\nlink set repl-%[1]s %[2]s\n", host, state))
		must.OK(t, cmd.Run())
	}
	for i := range rounds(4, 10) {
		before := awaitAll(t, l)["guest"]
		broken := []string{before.Standby, before.Speaker}[i%2]
		setPorts(broken, "down")
		must.Come(t, "a winner", func() bool { return lab.ReadPrimaries(t.Context(), l)["guest"].Generation > before.Generation })
		if lab.ReadPrimaries(t.Context(), l)["guest"].Speaker == broken {
			t.Fatalf("host %s has won without clients\n%s", broken, l.Logs(30))
		}
		awaitAnswers(t, s, "the loss of a card of host "+broken)
		setPorts(broken, "up")
	}
	finished(t, s)
}

// TestVMAsClientOfVM has the clients' bytes pass through one VM to another and back.
func TestVMAsClientOfVM(t *testing.T) {
	beside(t)
	l := up(t, "tiers", lab.Options{VMs: 2, Defaults: true, Disk: "64M"})
	database := lab.ListVMs(l)[1]
	for from, to := range map[int]int{9001: guest.PortEcho, 9002: 6379} {
		inVM(t, l, fmt.Sprintf("nc -ll -p %d -e nc %s %d </dev/null >/dev/null 2>&1 & until netstat -ltn | grep -q :%[1]d; do sleep 0.1; done", from, database.IPv4, to))
	}
	s := begin(t, l, working, client.Load{Kind: client.Echo, Port: 9001, Rate: 20 << 10}, client.Load{Kind: client.Redis, Port: 9002, Rate: 5})
	for _, c := range []struct{ what, moved, lost string }{
		{"the host of both", "", "guest"}, {"the application's host", "guest", "guest"}, {"the database's host", database.Name, database.Name},
	} {
		if c.moved != "" {
			runOnHost(t, l, lab.HostA, "migrate", c.moved)
		}
		all := awaitAll(t, l)
		if isTogether := all["guest"].Speaker == all[database.Name].Speaker; isTogether != (c.moved == "") {
			t.Fatalf("before the loss of %s, the primaries are on the wrong hosts", c.what)
		}
		awaitAnswers(t, s, "before the loss of "+c.what)
		fault(t, l, lab.KillHost, all[c.lost].Speaker)
		awaitAnswers(t, s, "the loss of "+c.what)
		fault(t, l, lab.Heal, "")
		awaitAll(t, l)
	}
	finished(t, s)
}
