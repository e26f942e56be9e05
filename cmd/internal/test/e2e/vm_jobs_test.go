package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/deploy/lab"
	"colod/internal/test/must"
)

// TestVMJobs types the rare jobs on a VM with an agent, mostly on the secondary's host.
func TestVMJobs(t *testing.T) {
	beside(t)
	j := jobs{up(t, "jobs", lab.Options{Disk: "32M", Agent: true, Witness: "etcd", Members: 1, Timeout: 5 * time.Second})}
	defer func() {
		if t.Failed() {
			t.Logf("logs of the hosts:\n%s", j.Logs(60))
		}
	}()
	j.awaitAgent(t, lab.HostB, "guest")
	t.Run("exec", j.testExec)
	t.Run("clone", j.testClone)
	t.Run("exec and takeover", j.testExecTakeover)
	t.Run("much output", func(t *testing.T) {
		if out := j.shell(t, lab.HostA, "guest", "head -c 17000000 /dev/zero").expect(t, 255, "keeps only 16 MiB"); len(out) != 16<<20 {
			t.Errorf("%d bytes have arrived", len(out))
		}
	})
}

type jobs struct{ *lab.Lab }

// job is a colod command that has been started.
type job struct {
	*exec.Cmd
	out, said bytes.Buffer
}

// start starts colod on a host. The socket follows the verb, because the rest may be a VM's command.
func (j jobs) start(t *testing.T, host, stdin, verb string, args ...string) *job {
	t.Helper()
	c := &job{Cmd: j.Command(t.Context(), host, append([]string{program, verb, "--socket", j.Socket(host)}, args...)...)}
	c.Stdin, c.Stdout, c.Stderr = strings.NewReader(stdin), &c.out, &c.said
	must.OK(t, c.Start())
	return c
}

// expect waits for the command's end, and returns its standard output. Either output must have want.
func (c *job) expect(t *testing.T, code int, want string) string {
	t.Helper()
	_ = c.Wait() // the exit status is checked below
	if c.ProcessState.ExitCode() != code || !strings.Contains(c.out.String()+c.said.String(), want) {
		t.Fatalf("%q: %v, want %d and %q:\n%.2000s\n%s", c.Args[5:], c.ProcessState, code, want, c.out.String(), c.said.String())
	}
	return c.out.String()
}

// shell starts a script in a VM.
func (j jobs) shell(t *testing.T, host, vm, script string) *job {
	t.Helper()
	return j.start(t, host, "", "exec", vm, "--", "sh", "-c", script)
}

func (j jobs) awaitAgent(t *testing.T, host, vm string) {
	t.Helper()
	for end := time.Now().Add(stepLimit); ; time.Sleep(time.Second) {
		c := j.shell(t, host, vm, "grep /data /proc/mounts")
		if err := c.Wait(); err == nil {
			return
		} else if time.Now().After(end) {
			t.Fatalf("the agent of %s: %v: %s", vm, err, c.said.String())
		}
	}
}

// startBlocked starts a command that notes each of its starts in a file, and then waits for a
// second file. It returns when the command runs.
func (j jobs) startBlocked(t *testing.T, host, file string) *job {
	t.Helper()
	c := j.shell(t, host, "guest", fmt.Sprintf("echo started >>%s; until [ -e %[1]s.end ]; do sleep 1; done; echo ended", file))
	j.shell(t, host, "guest", fmt.Sprintf("until [ -s %s ]; do sleep 1; done", file)).expect(t, 0, "")
	return c
}

func (j jobs) testExec(t *testing.T) {
	host := status(t, j.Lab).Standby
	run := func(stdin string, args ...string) *job { return j.start(t, host, stdin, "exec", args...) }
	c := j.shell(t, host, "guest", "echo out; echo secret >&2; exit 7")
	if c.expect(t, 7, ""); c.out.String() != "out\n" || c.said.String() != "secret\n" {
		t.Errorf("the outputs are %q and %q", c.out.String(), c.said.String())
	}
	run("", "guest", "--", "printf", "[%s]", "a b", "$HOME;*", "", "ü", "--json").expect(t, 0, "[a b][$HOME;*][][ü][--json]")
	binary := strings.Repeat("\x00\xff\r\n", api.MaxStdin/4)
	if out := run(binary, "guest", "--stdin", "--", "cat").expect(t, 0, ""); out != binary {
		t.Errorf("of %d bytes, %d others have come back", len(binary), len(out))
	}
	run(binary+"x", "guest", "--stdin", "--", "cat").expect(t, 255, "not started")
	var result api.ExecResult
	must.OK(t, json.Unmarshal([]byte(run("", "guest", "--json", "--", "sh", "-c", "echo last; kill -9 $$").expect(t, 137, "")), &result))
	if result.Signal != 9 || string(result.Stdout) != "last\n" {
		t.Errorf("a killed command: %+v", result)
	}
	run("", "guest", "--", "nosuch secret").expect(t, 255, "not started")
	run("", "guest", "--timeout", "10s", "--", "sleep", "600").expect(t, 255, "may still be running as process")

	// A command does not inherit the priority that the agent has for the clock.
	const nice = "cut -d ' ' -f 19 /proc/$$/stat"
	j.shell(t, host, "guest", "renice -19 -p $PPID").expect(t, 0, "")
	if out := j.shell(t, host, "guest", nice).expect(t, 0, ""); out != "0\n" {
		t.Errorf("a command has the nice value %s", out)
	}

	c = j.startBlocked(t, host, "/tmp/long")
	j.start(t, host, "", "backup", "guest", filepath.Join(t.TempDir(), "guest.qcow2")).expect(t, 0, "frozen by the guest agent")
	j.shell(t, host, "guest", "touch /tmp/long.end").expect(t, 0, "")
	c.expect(t, 0, "ended")
	c = j.startBlocked(t, host, "/tmp/interrupted")
	must.OK(t, c.Process.Signal(os.Interrupt))
	c.expect(t, 255, "interrupted")

	if audit := j.start(t, host, "", "audit", "guest").expect(t, 0, `exit_code=7 program="sh"`); strings.Contains(audit+j.Logs(1000), "secret") {
		t.Errorf("the audit log or colod's log has an argument:\n%s", audit)
	}
}

// clone starts colod clone with a host's own file and directory.
func (j jobs) clone(t *testing.T, host string, args ...string) *job {
	t.Helper()
	images := filepath.Join(j.StateDir(host), "images")
	return j.start(t, host, "", "clone", append(args, "--config", filepath.Join(j.Dir(), host, "colod.yaml"), "--to", images)...)
}

// testClone clones the running VM, and then that clone while it is shut down.
func (j jobs) testClone(t *testing.T) {
	before := awaitRoles(t, j.Lab, "", "")
	listImages := func() []string {
		all, _ := filepath.Glob(filepath.Join(j.StateDir(lab.HostA), "images", "*"))
		more, _ := filepath.Glob(filepath.Join(j.StateDir(lab.HostB), "images", "*"))
		return append(all, more...)
	}
	for _, host := range j.Hosts() {
		must.OK(t, os.MkdirAll(filepath.Join(j.StateDir(host), "images"), 0o700))
	}
	j.clone(t, before.Standby, "guest", "guest").expect(t, 2, "there is a VM guest already")
	j.clone(t, before.Standby, "guest", "twin", "--bridge", "nosuch").expect(t, 1, "nothing was changed")
	c := j.clone(t, before.Standby, "guest", "twin")
	for end := time.Now().Add(stepLimit); len(listImages()) == 0 && time.Now().Before(end); {
		time.Sleep(2 * time.Millisecond)
	}
	must.OK(t, c.Process.Signal(os.Interrupt))
	if c.expect(t, 1, "nothing was changed: interrupted"); len(listImages()) > 0 {
		t.Fatalf("an interrupted clone has left %q", listImages())
	}

	j.start(t, before.Standby, "", "set", "guest", "description=The shop: <new>\nof Büro 7").expect(t, 0, "")
	const shown = "Description\n  The shop: <new>\n  of Büro 7\n"
	j.start(t, before.Speaker, "", "show", "guest").expect(t, 0, shown)

	const read = "cat /data/day /sys/class/net/eth0/address"
	original := strings.Fields(j.shell(t, before.Speaker, "guest", "echo monday >/data/day; "+read).expect(t, 0, "")) // not synced
	j.clone(t, before.Standby, "guest", "twin").expect(t, 0, "twin has no network")
	j.awaitAgent(t, before.Speaker, "twin")
	if twin := strings.Fields(j.shell(t, before.Speaker, "twin", read).expect(t, 0, "")); twin[0] != "monday" || twin[1] == original[1] {
		t.Errorf("the clone has %q, and the original %q", twin, original)
	}
	j.start(t, before.Speaker, "", "show", "twin").expect(t, 0, " on colod-test")
	j.shell(t, before.Speaker, "twin", "echo tuesday >/data/day; sync").expect(t, 0, "")
	j.start(t, before.Speaker, "", "shutdown", "twin", "--now").expect(t, 0, "")
	j.start(t, before.Speaker, "", "set", "twin", "auto_protect=false").expect(t, 0, "")
	var third struct{ Pair, Source string }
	must.OK(t, json.Unmarshal([]byte(j.clone(t, before.Speaker, "twin", "third", "--json").expect(t, 0, "")), &third))
	j.start(t, before.Speaker, "", "delete", "twin", "--disks", "--yes").expect(t, 0, "")
	j.start(t, before.Speaker, "", "shutdown", third.Pair, "--now").expect(t, 0, "")
	raw := filepath.Join(t.TempDir(), "third.raw")
	imageTool(t, "qemu-img", "convert", "-f", "qcow2", "-O", "raw", filepath.Join(j.StateDir(before.Speaker), "images", "third.qcow2"), raw)
	if day := fileOn(t, raw, "/day"); day != "tuesday\n" || third.Source != "twin" {
		t.Errorf("the clone of the stopped VM has %q: %+v", day, third)
	}
	// The description has come through the entry that the clone's other host was given.
	j.start(t, before.Standby, "", "show", third.Pair).expect(t, 0, shown)
	j.start(t, before.Speaker, "", "delete", third.Pair, "--disks", "--yes").expect(t, 0, "")
	j.shell(t, before.Speaker, "guest", read).expect(t, 0, "monday")
	if now := status(t, j.Lab); now.Generation != before.Generation {
		t.Errorf("the original was not protected throughout: %+v", now)
	}
}

// testExecTakeover: what a command with a result has done survives a takeover. A command that was
// running has no result, and is not started again.
func (j jobs) testExecTakeover(t *testing.T) {
	st := awaitRoles(t, j.Lab, "", "")
	running := j.startBlocked(t, st.Standby, "/tmp/running")
	j.shell(t, st.Standby, "guest", "echo confirmed >/tmp/confirmed").expect(t, 0, "")
	fault(t, j.Lab, lab.KillQEMU, st.Speaker)
	running.expect(t, 255, "the result is not known")
	j.awaitAgent(t, st.Standby, "guest")
	if out := j.shell(t, st.Speaker, "guest", "cat /tmp/running /tmp/confirmed").expect(t, 0, ""); out != "started\nconfirmed\n" {
		t.Errorf("after the takeover the files have %q", out)
	}
}
