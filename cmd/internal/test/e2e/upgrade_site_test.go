package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/internal/test/must"
)

// TestUpgradeOfSite upgrades a site of the base release under load. The base stores a setting, a
// snapshot, a backup, tokens, events and reports, which this version must open.
func TestUpgradeOfSite(t *testing.T) {
	needLab(t) // and no other lab beside it
	old := filepath.Join(t.TempDir(), "old")
	buildRelease(t, chooseBase(), old)
	t.Run("two-hosts", func(t *testing.T) { upgradeSite(t, old, lab.HostA, lab.HostB) })
	t.Run("three-hosts", func(t *testing.T) { upgradeSite(t, old, lab.HostA, lab.HostB, lab.HostC) })
}

// upgradeSite takes a site from the program old to this version.
func upgradeSite(t *testing.T, old string, hosts ...string) {
	dir, at := t.TempDir(), map[string]string{}
	for _, host := range hosts {
		at[host] = filepath.Join(dir, host)
		install(t, old, at[host])
	}
	l := up(t, "upsite", lab.Options{Hosts: len(hosts), VMs: 4, Defaults: true, Disk: "64M", Releases: at})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.Logs(60))
		}
	})
	run := func(host string, args ...string) string {
		t.Helper()
		var stderr bytes.Buffer
		cmd := l.Command(t.Context(), host, append([]string{at[host], "--socket", l.Socket(host)}, args...)...)
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("colod %v on %s: %v: %s%s", args, host, err, out, &stderr)
		}
		return string(out)
	}
	expect := func(want, host string, args ...string) {
		t.Helper()
		if out := run(host, args...); !strings.Contains(out, want) {
			t.Errorf("colod %v on %s lacks %q:\n%s", args, host, want, out)
		}
	}

	loads := []client.Load{
		{Kind: client.FileLoad, Name: "files", Host: lab.ListVMs(l)[3].IPv4, Size: 256 << 10, Rate: 256 << 10, Disk: true},
		{Kind: client.Random, Name: "random", Size: 700, Rate: 1},
	}
	for _, g := range lab.ListVMs(l) {
		loads = append(loads, client.Load{Kind: client.Redis, Name: g.Name, Host: g.IPv4, Rate: 2})
	}
	s := begin(t, l, working, loads...)
	run(lab.HostA, "migrate", "guest2")
	awaitAll(t, l)

	// store leaves something in each format, and returns the check that it is still there.
	store := func(name string, order int) (check func()) {
		backup, setting := filepath.Join(dir, name+".qcow2"), fmt.Sprint("start.order=", order)
		vm := lab.ListVMs(l)[order].Name
		run(lab.HostA, "set", vm, setting)
		run(lab.HostA, "snapshot", "create", "guest4", name)
		run(lab.HostA, "backup", "guest4", backup)
		report := findFirstTime(t, run(lab.HostA, "report", "list", "guest", "--last", "1", "--json"))
		events := strings.Split(strings.TrimSpace(run(lab.HostA, "events", "--sentences", "--json")), "\n")
		event := findFirstTime(t, events[len(events)-1])
		return func() {
			t.Helper()
			for _, host := range l.Hosts() {
				expect(setting, host, "show", vm)
				expect(report, host, "report", "list", "guest", "--last", "100000", "--json")
				expect(event, host, "events", "--sentences", "--json")
				clone := filepath.Join(t.TempDir(), "clone.qcow2")
				run(host, "snapshot", "clone", "guest4", name, clone)
				run(host, "backup", "guest4", filepath.Join(t.TempDir(), "increment.qcow2"), "--base", backup)
			}
			run(lab.HostA, "disk", "verify", "guest4")
		}
	}
	upgrade := func() {
		t.Helper()
		for _, host := range slices.Backward(hosts) {
			before, what := awaitAll(t, l), "the upgrade of host "+host
			install(t, program, at[host])
			fault(t, l, lab.RestartColod, host)
			for name, was := range before {
				if was.Speaker != host && was.Standby != host {
					continue
				}
				must.Come(t, "a new generation of "+name, func() bool { return lab.ReadPrimaries(t.Context(), l)[name].Generation > was.Generation })
			}
			t.Log(describeRoles(awaitAll(t, l)))
			t.Logf("%s: clients received nothing for %.0f ms", what, silence(unbroken(t, s, what)))
			awaitAnswers(t, s, what)
		}
	}
	loseHost := func(host string) {
		t.Helper()
		fault(t, l, lab.KillHost, host)
		awaitAnswers(t, s, "the loss of host "+host)
		if len(hosts) > 2 { // the third host protects the VMs
			awaitAll(t, l)
		}
		fault(t, l, lab.Heal, "")
		awaitAll(t, l)
	}

	createToken := func(role string) string {
		t.Helper()
		var made struct{ Token string }
		must.OK(t, json.Unmarshal([]byte(run(lab.HostA, "access", "create", role+"-before", "--role", role, "--json")), &made))
		return made.Token
	}

	run(lab.HostA, "set", "api.listen=:7443")
	reader, operator := createToken("read"), createToken("operate")
	checkOld := store("before", 1)
	upgrade()
	checkOld()
	for i, host := range hosts {
		must.Come(t, "the API of host "+host, func() bool { return callAPI(t, l, host, "", "status", "") == "401" })
		change := fmt.Sprintf(`{"pair": "guest", "set": {"start.order": "%d"}}`, 10+i)
		for _, c := range []struct{ role, token, route, body, want string }{
			{"read", reader, "status", "", "200"},
			{"read", reader, "site", change, "403"},
			{"operate", operator, "status", "", "200"},
			{"operate", operator, "site", change, "200"},
		} {
			if got := callAPI(t, l, host, c.token, c.route, c.body); got != c.want {
				t.Errorf("host %s answers the base's %s token with %s at /v1/%s, want %s", host, c.role, got, c.route, c.want)
			}
		}
		expect(fmt.Sprint("start.order=", 10+i), host, "show", "guest")
	}
	loseHost(lab.HostA)
	checkNew := store("after", 2)
	checkOld()
	checkNew()
	loseHost(lab.HostB)
	finished(t, s)
}

// callAPI calls a host's API over TLS from inside that host, and posts the body if there is one. It
// returns the HTTP status code, or curl's error.
func callAPI(t *testing.T, l *lab.Lab, host, token, route, body string) string {
	args := []string{"curl", "-sSk", "--noproxy", "*", "-m", "60", "-o", "/dev/null", "-w", "%{http_code}", "https://127.0.0.1:7443/v1/" + route}
	if token != "" {
		args = append(args, "-H", "Authorization: Bearer "+token)
	}
	if body != "" {
		args = append(args, "-H", "Content-Type: application/json", "-d", body)
	}
	out, err := l.Command(t.Context(), host, args...).CombinedOutput()
	if err != nil {
		return fmt.Sprintf("%v: %s", err, out)
	}
	return string(out)
}

// describeRoles names the hosts of each VM's primary and secondary.
func describeRoles(all map[string]lab.Status) string {
	var roles []string
	for name, st := range all {
		roles = append(roles, name+" on "+st.Speaker+" and "+st.Standby)
	}
	slices.Sort(roles)
	return strings.Join(roles, ", ")
}

// findFirstTime returns the first time in a command's JSON, which tells one report or event from
// the others.
func findFirstTime(t *testing.T, text string) string {
	t.Helper()
	_, rest, _ := strings.Cut(text, `"time":`)
	time, _, ok := strings.Cut(strings.TrimLeft(rest, ` "`), `"`)
	if !ok {
		t.Fatalf("no time in %q", text)
	}
	return time
}
