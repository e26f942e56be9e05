package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/image"
	"colod/internal/test/browser"
	"colod/internal/test/must"
)

// TestSitePage: Chromium opens the page on the secondary's host, sees the primary's figures,
// operates the VM, and follows the loss of the primary's host without a reload. Afterwards both
// hosts print the same events.
func TestSitePage(t *testing.T) {
	beside(t)
	l := up(t, "page", lab.Options{Disk: "64M", Agent: true, Witness: "etcd", Hosts: 3, Registered: true})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.Logs(60))
		}
	})
	st := status(t, l)
	for i, name := range []string{"mail", "wiki"} { // they have no system: their firmware looks for one
		var entry string
		must.OK(t, reloadWith(t, l, lab.HostA, func(text string) string {
			accel, _ := l.Accel()
			entry = fmt.Sprintf("  - name: %s\n%s    network: {bridge: %s, tap: %[1]s0, mac: \"52:54:00:99:99:0%[4]d\"}\n"+
				"    vm: {accel: %s, cpu: %q, memory: 64M, grace: 0s, env: {LD_PRELOAD: %q}}\n",
				name, regexp.MustCompile(`    nodes:\n(      - .*\n)+`).FindString(text), lab.Bridge, i, accel, l.CPU(), l.Shim())
			return text + entry
		}))
		must.OK(t, reloadWith(t, l, lab.HostB, func(text string) string { return text + entry }))
		awaitVMProtected(t, l, lab.HostA, name, 0)
	}
	runProgram(t, program, "set", "backup.to="+t.TempDir(), "--socket", l.Socket(lab.HostA))
	token := servePages(t, l)
	s := begin(t, l, nil, client.Load{Kind: client.Echo, Rate: 32 << 10}, client.Load{Kind: client.Random, Size: 2000, Rate: 1})
	err := browse(t, l, token, browser.Script{
		Name: "site.mjs",
		Env: []string{
			"COLOD_PAIR=" + st.Pair, "COLOD_PRIMARY=" + st.Speaker, "COLOD_SECONDARY=" + other(st.Speaker), "COLOD_IP=" + image.IPv4,
			"COLOD_URL=" + pageURL(l, other(st.Speaker)), "COLOD_SPARE_URL=" + pageURL(l, "c"), "COLOD_PRIMARY_URL=" + pageURL(l, st.Speaker),
		},
		Answers: browser.Answers{
			"kill host":       func(host string) (string, error) { return l.Fault(t.Context(), lab.KillHost, host) },
			"heal":            func(string) (string, error) { return l.Fault(t.Context(), lab.Heal, "") },
			"await the guest": func(string) (string, error) { return "", l.AwaitVM(t.Context()) },
			"maintenance": func(why string) (string, error) {
				return runProgram(t, program, "maintenance", "on", st.Pair, "--reason", why, "--socket", l.Socket(st.Speaker)), nil
			},
			"in the guest": func(command string) (string, error) {
				return strings.TrimSpace(inVM(t, l, command)), nil
			},
			"end the load": func(string) (string, error) {
				for _, r := range finished(t, s) {
					t.Logf("client %s waited %.0f ms at most", r.Name, r.PauseMS)
				}
				return "", nil
			},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	listEvents := func(host string) string {
		out, errs, err := colod(t, "events", "--socket", l.Socket(host))
		if err != nil {
			t.Fatalf("colod events on %s: %v: %s", host, err, errs)
		}
		return out
	}
	a, b := listEvents(lab.HostA), listEvents(lab.HostB)
	for end := time.Now().Add(time.Minute); a != b && time.Now().Before(end); time.Sleep(100 * time.Millisecond) { // a sentence may be on its way
		a, b = listEvents(lab.HostA), listEvents(lab.HostB)
	}
	if a != b || strings.Count(a, "stopped answering. Clients waited") < 3 {
		t.Errorf("the events differ, or lack a takeover; b has:\n%s", b)
	}
	t.Logf("colod events on a:\n%s", a)
}
