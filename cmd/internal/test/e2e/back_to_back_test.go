package e2e

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"colod/deploy/lab"
)

// changingCommands are the commands that change a VM or a host. Those in one row need each other's
// result. {n} is the round, {dir} a directory, and {host} either host.
var changingCommands = [][]string{
	{"migrate guest"}, {"migrate guest {host}"}, {"failover guest"}, {"checkpoint guest"}, {"protect guest"},
	{"reboot guest"}, {"pause guest", "resume guest"}, {"reset guest"}, {"disk verify guest"},
	{"shutdown guest", "snapshot create guest off{n}", "start guest"}, {"migrate guest", "shutdown guest --now", "start guest"},
	{"set guest max_pause=15{n}ms"}, {"set guest memory=26{n}M --restart"}, {"reload"},
	{"disk resize guest +4M --disk 0"}, {"disk add guest 8M --restart", "disk remove guest --disk 1 --restart"},
	{"snapshot create guest s{n}", "snapshot rollback guest s{n} --yes", "snapshot delete guest s{n}"},
	{"snapshot create guest m{n} --memory"},
	{"backup guest {dir}/{n}.qcow2", "restore guest {dir}/{n}.qcow2 --yes"},
	{"maintenance on guest", "maintenance off guest"}, {"host drain {host}", "host resume {host}"},
	{"access create t{n}", "access delete t{n}"}, {"report suggest guest --apply"},
}

// TestBackToBack types these commands without pauses, on alternating hosts, in seeded orders. None
// is refused, and the events tell of no fault.
func TestBackToBack(t *testing.T) {
	besideEarly(t)
	l := up(t, "backtob", lab.Options{Disk: "32M", Witness: "etcd", Members: 1, Timeout: 3 * time.Second, Wire: "400mbit"})
	a, dir := &admin{t: t, l: l, values: []int{0}, hosts: l.Hosts()}, t.TempDir()
	for n := range rounds(1, 5) {
		a.checkWrites()
		rng := rand.New(rand.NewPCG(seed, uint64(n)))
		for _, row := range rng.Perm(len(changingCommands)) {
			fill := strings.NewReplacer("{n}", fmt.Sprint(n), "{dir}", dir, "{host}", pick(rng, a.hosts...))
			for _, line := range changingCommands[row] {
				a.typed++
				if said, err := a.run(a.hosts[a.typed%2], fill.Replace(line)); err != nil {
					t.Errorf("order %d of seed %d: the command was refused:\n%s", n, seed, said)
				}
			}
		}
	}
	a.restoreProtection()
	for _, e := range readEvents(t, l, lab.HostA) {
		if t.Log(e.Time.Format(time.TimeOnly), e.What+e.Rest); e.Level != "info" {
			t.Errorf("a request is told as a fault: %+v", e)
		}
	}
	for line, never := range map[string]string{"status": "again and again", "audit --limit 1000": " failed "} {
		if said, _ := a.run(lab.HostB, line); strings.Contains(said, never) {
			t.Errorf("colod %s:\n%s", line, said)
		}
	}
	t.Logf("%d commands", a.typed)
}

// TestEitherHost: both hosts give the same true answers, and a wrong question gets no answer with
// status 0.
func TestEitherHost(t *testing.T) {
	beside(t)
	l := up(t, "either", lab.Options{Disk: "32M", Witness: "etcd", Members: 1, Timeout: 3 * time.Second, Wire: "200mbit"})
	a, dir := &admin{t: t, l: l}, t.TempDir()
	expect := func(host, line string, succeeds bool, parts ...string) {
		t.Helper()
		said, err := a.run(host, line)
		for _, part := range parts {
			if text, isUnwanted := strings.CutPrefix(part, "!"); strings.Contains(said, text) == isUnwanted || (err == nil) != succeeds {
				t.Errorf("colod %s on %s: %v, want %q in:\n%s", line, host, err, part, said)
			}
		}
	}
	(&adviceLab{t: t, Lab: l}).runScript(`repeat 10 reseeded get "$guest/random?bytes=200&password=hunter2"`, 0)
	expect("b", "report summary", true, "Protection costs guest", "GET /random", "!hunter2", "header X-Sha256", "!colod set")
	expect("a", "report suggest", true, "# colod has no proposal for a tolerance", `with the cause "HTTP response header X-Sha256"`)
	expect("b", "migrate guest", true, "now runs on host b")
	expect("a", "backup guest "+dir+"/g.qcow2 --no-wait", false, "nothing was done")
	expect("a", "backup guest "+dir+"/g.qcow2", true, "waiting for guest")
	expect("b", "report list", true, "GET /random")
	expect("b", "report show guest a/1", true, "on host a")
	expect("b", "report export -o "+dir+"/x.html", true, "written")
	if page := readFile(dir + "/x.html"); !strings.HasPrefix(page, "<!doctype html>") || !strings.Contains(page, "GET /random") {
		t.Errorf("the export is %.200s", page)
	}
	expect("b", "show", true, "g.qcow2 on host a", "!verify.rate=")
	expect("b", "show --all", true, "verify.rate=")
	expect("b", "backup list guest", true, "g.qcow2")
	expect("a", "audit", true, "switchover", "backup")
	expect("a", "events Guest", false, `it has "guest"`)
	expect("a", "witness status", false, "unknown command")
	expect("a", "set guest name=db2", false, "cannot be renamed")
	expect("a", "disk add guest 8M", true, "pending")
	expect("b", "disk list", true, "8M", "pending")
	expect("b", "disk remove guest --disk 1", true, "(removed)")
	expect("a", "events --since yesterday", true, "disks[1]=(removed)", "A backup of guest")
	expect("a", "__complete set guest memo", true, "memory=")
	expect("a", "__complete migrate guest b", true, "b\n", "!guest")

	fault(t, l, lab.StopWitness, "")
	expect("a", "host drain", false, "cannot use the witness", "is not drained")
	expect("b", "status", true, "unusable from a", "at risk")
	fault(t, l, lab.StartWitness, "")
	a.await("the witness", func(*lab.Status) bool {
		said, _, _ := colod(t, "status", "--socket", l.Socket("a"))
		return !strings.Contains(said, "unusable")
	})
	expect("b", "host drain a", true, "Host a is drained")
	expect("a", "migrate guest", false, "unprotected", "!solo")
	expect("b", "host list", true, "!(secondary)", "!COPIES")
	expect("b", "host resume a --json", true, `"host": "a"`)
}
