package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/internal/test/must"
)

// awaitStatus waits until a host's own status fulfils the condition.
func awaitStatus(t *testing.T, l *lab.Lab, host, what string, holds func(*lab.Status) bool) *lab.Status {
	t.Helper()
	for deadline := time.Now().Add(4 * time.Minute); ; time.Sleep(200 * time.Millisecond) {
		st, err := l.HostStatus(t.Context(), host)
		if err == nil && holds(st) {
			return st
		}
		if time.Now().After(deadline) {
			t.Fatalf("host %s: %s did not come: %+v, %v\n%s", host, what, st, err, l.Logs(30))
		}
	}
}

func awaitAlone(t *testing.T, l *lab.Lab, host string) {
	t.Helper()
	awaitStatus(t, l, host, "the VM", func(st *lab.Status) bool { return st.State == "solo" })
	must.OK(t, l.AwaitVM(t.Context()))
}

// copyTree makes to a copy of from.
func copyTree(t *testing.T, from, to string) {
	t.Helper()
	must.OK(t, os.RemoveAll(to))
	if out, err := exec.CommandContext(t.Context(), "cp", "-a", from, to).CombinedOutput(); err != nil {
		t.Fatalf("copy %s: %v: %s", from, err, out)
	}
}

// TestRestoredWitness: b has run the VM alone. The witness is restored from an older copy, and a
// starts the VM from its older disk. When b returns, both disks stay until one command chooses.
func TestRestoredWitness(t *testing.T) {
	beside(t)
	l := up(t, "oldwitness", lab.Options{Witness: "etcd", Members: 1, Disk: "32M", FileSystems: []string{"ext4"}})
	awaitRoles(t, l, lab.HostA, lab.HostB)
	data, backup := filepath.Join(l.Dir(), "etcd", l.Members()[0], "data"), filepath.Join(t.TempDir(), "data")
	fault(t, l, lab.StopWitness, "")
	copyTree(t, data, backup)
	fault(t, l, lab.StartWitness, "")

	cutPower(t, l, nil, lab.HostA)
	awaitAlone(t, l, lab.HostB)
	inVM(t, l, "echo FRIDAY >/data/friday; sync")
	cutPower(t, l, nil, lab.HostB)
	fault(t, l, lab.StopWitness, "")
	copyTree(t, backup, data)
	fault(t, l, lab.StartWitness, "")

	fault(t, l, lab.Heal, lab.HostA)
	awaitStatus(t, l, lab.HostA, "the record", func(st *lab.Status) bool {
		return strings.Contains(st.Reason, "waiting for host b") || st.State == "solo"
	})
	must.OK(t, l.Operate(t.Context(), lab.HostA, "start", "guest"))
	must.OK(t, l.Operate(t.Context(), lab.HostA, "shutdown", "guest", "--now")) // so a's generation is the higher one
	must.OK(t, l.Operate(t.Context(), lab.HostA, "start", "guest"))
	awaitAlone(t, l, lab.HostA)
	fault(t, l, lab.Heal, "")
	for _, host := range l.Hosts() {
		awaitStatus(t, l, host, "the warning", func(st *lab.Status) bool { return st.Disks != nil && st.Disks.Parted != "" })
	}
	awaitStatus(t, l, lab.HostB, "its readiness", func(st *lab.Status) bool { return st.State == "standby" })
	if err := l.Operate(t.Context(), lab.HostA, "protect", "guest"); err == nil {
		t.Fatal("the VM was protected over the newer disk")
	}

	must.OK(t, l.Operate(t.Context(), lab.HostA, "disk", "choose", "guest", lab.HostB, "--yes"))
	if st := awaitRoles(t, l, lab.HostB, lab.HostA); st.Disks.Parted != "" {
		t.Errorf("after the choice: %s", st.Disks.Parted)
	}
	must.OK(t, l.AwaitVM(t.Context()))
	if got := inVM(t, l, "cat /data/friday"); !strings.Contains(got, "FRIDAY") {
		t.Errorf("the VM reads %q", got)
	}
}

// TestReplacedHost: host a is replaced while the VM is shut down, and the VM starts without force.
// Later the old machine is switched on beside the new one, which runs the VM.
func TestReplacedHost(t *testing.T) {
	beside(t)
	l := up(t, "oldhost", lab.Options{Witness: "etcd", Members: 1, Disk: "32M"})
	awaitRoles(t, l, lab.HostA, lab.HostB)
	inVM(t, l, "echo JANUARY >/data/file; sync")
	must.OK(t, l.Operate(t.Context(), lab.HostA, "shutdown", "guest"))
	awaitStatus(t, l, lab.HostB, "the end", func(st *lab.Status) bool { return st.State == "stopped" && st.Speaker == "" })

	dir, old := filepath.Join(l.Dir(), lab.HostA), filepath.Join(l.Dir(), "old")
	fault(t, l, lab.KillHost, lab.HostA)
	fault(t, l, lab.KillHost, lab.HostB) // what b knows of its disks must outlast a reboot
	copyTree(t, dir, old)
	must.OK(t, os.RemoveAll(filepath.Join(old, "r")))
	must.OK(t, os.RemoveAll(l.StateDir(lab.HostA)))
	must.OK(t, os.Remove(l.DiskImage(lab.HostA)))
	fault(t, l, lab.Heal, "")
	for _, host := range l.Hosts() {
		awaitStatus(t, l, host, "the warning", func(st *lab.Status) bool { return st.Disks != nil && strings.Contains(st.Disks.OneCopy, "only host b") })
	}
	must.OK(t, l.Operate(t.Context(), lab.HostA, "start", "guest"))
	awaitRoles(t, l, lab.HostB, lab.HostA)
	must.OK(t, l.AwaitVM(t.Context()))
	must.OK(t, l.Operate(t.Context(), lab.HostB, "migrate", "guest"))
	before := awaitRoles(t, l, lab.HostA, lab.HostB)

	// The old machine has its own files, and the addresses of the new one, whose ports are in use.
	// So it reaches the witness, and b.
	config := readFile(filepath.Join(old, "colod.yaml"))
	config = strings.ReplaceAll(strings.ReplaceAll(config, dir+"/", old+"/"), "tap: ", "tap: o")
	must.OK(t, os.WriteFile(filepath.Join(old, "colod.yaml"), []byte(config), 0o600))
	daemon := l.Command(t.Context(), lab.HostA, program, "run", "--config", filepath.Join(old, "colod.yaml"))
	must.OK(t, daemon.Start())
	t.Cleanup(func() { _ = daemon.Wait() }) // the end of the test's context kills it
	askOld := func(words ...string) string {
		out, err := exec.CommandContext(t.Context(), program, append(words, "--socket", filepath.Join(old, "r", "api.sock"))...).CombinedOutput()
		return fmt.Sprint(string(out), err)
	}
	for deadline := time.Now().Add(time.Minute); !strings.Contains(askOld("status"), "this machine was replaced"); time.Sleep(200 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("the old machine says: %s", askOld("status"))
		}
	}
	if said := askOld("start", "guest", "--force", "--yes"); !strings.Contains(said, "this machine was replaced") {
		t.Errorf("a forced start on the old machine: %s", said)
	}
	if got := inVM(t, l, "cat /data/file"); !strings.Contains(got, "JANUARY") {
		t.Errorf("the VM reads %q", got)
	}
	if now := status(t, l); now.Generation != before.Generation || !replicating(now) {
		t.Errorf("generation %d -> %d, %s: %s", before.Generation, now.Generation, now.State, now.Reason)
	}
}
