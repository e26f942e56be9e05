package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/deploy/lab"
)

// awaitRoles waits until the VM is protected with the given roles; "" stands
// for any host.
func awaitRoles(t *testing.T, l *lab.Lab, primary, secondary string) *lab.Status {
	t.Helper()
	for deadline := time.Now().Add(4 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
		st, err := l.Status(t.Context())
		// The primary's own status: the other host may have read the record first.
		if err == nil && st.State == "protected" && st.Node == st.Speaker && (primary == "" || st.Speaker == primary) && (secondary == "" || st.Standby == secondary) {
			return st
		}
		if time.Now().After(deadline) {
			t.Fatalf("not protected by %s with the speaker %s: %+v, %v\n%s", secondary, primary, st, err, l.Logs(30))
		}
	}
}

// TestSpare has three hosts: when one is lost for good, the third takes its
// place by itself, under the eyes of the same clients; a host that does not fit
// is refused with a reason.
func TestSpare(t *testing.T) {
	beside(t)
	l := up(t, "spare", lab.Options{Hosts: 3, Witness: "etcd", Members: 1, Paths: 2})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.Logs(60))
		}
	})
	watch(t, l)
	awaitRoles(t, l, lab.HostA, "")
	s := begin(t, l, working, ordinary()...)
	check := func(what string) {
		t.Helper()
		t.Logf("%s: clients heard nothing for %.0f ms", what, silence(unbroken(t, s, what)))
	}
	first := status(t, l)
	spare := thirdHost(first)

	// A host whose QEMU is of an older major version cannot take the VM: it is refused, and told
	// why.
	mend := foreignQEMU(t, l, spare)
	fault(t, l, lab.KillHost, first.Standby)
	var told string
	for deadline := time.Now().Add(3 * time.Minute); !strings.Contains(told, "QEMU 6.1 there"); time.Sleep(100 * time.Millisecond) {
		st, err := l.Status(t.Context())
		if err == nil {
			told = st.Reason
			if st.Standby == spare {
				t.Fatalf("a node with another QEMU was taken: %+v", st)
			}
		}
		if time.Now().After(deadline) {
			t.Fatalf("the refusal is not told: %q\n%s", told, l.Logs(40))
		}
	}
	t.Logf("refused: %s", told)
	check("the secondary's node lost, the spare refused")
	start := time.Now()
	mend()
	st := awaitRoles(t, l, first.Speaker, spare)
	t.Logf("node %s took the place of %s %v after it fitted: %s", spare, first.Standby, time.Since(start).Round(time.Millisecond), st.Reason)
	check("the spare taken")

	// The primary goes too: the former spare has the VM now, and the first one that comes back
	// protects it.
	fault(t, l, lab.KillHost, first.Speaker)
	awaitPrimary(t, l, st)
	check("the speaker's node lost")
	fault(t, l, lab.Heal, first.Standby)
	st = awaitRoles(t, l, spare, first.Standby)
	check("a node is back")
	fault(t, l, lab.Heal, first.Speaker)

	// With all three there, the loss of the secondary's host costs no wait for its return.
	awaitPeers(t, l, first.Speaker)
	start = time.Now()
	fault(t, l, lab.KillHost, st.Standby)
	awaitRoles(t, l, spare, first.Speaker)
	t.Logf("node %s took the place of %s %v after its loss", first.Speaker, st.Standby, time.Since(start).Round(time.Millisecond))
	check("the next secondary's node lost")
	fault(t, l, lab.Heal, "")
	finished(t, s)
}

// thirdHost is the host that has no role.
func thirdHost(st *lab.Status) string {
	for _, n := range []string{lab.HostA, lab.HostB, lab.HostC} {
		if n != st.Speaker && n != st.Standby {
			return n
		}
	}
	return ""
}

// foreignQEMU lets a host's QEMU say that it is of version 6.1, and returns
// what lets it speak the truth again.
func foreignQEMU(t *testing.T, l *lab.Lab, host string) (mend func()) {
	t.Helper()
	config := filepath.Join(l.Dir(), host, "colod.yaml")
	original := readFile(config)
	script := filepath.Join(l.Dir(), host, "qemu")
	if err := os.WriteFile(script, []byte("#!/bin/sh\n[ \"$1\" = -version ] && echo 'QEMU emulator version 6.1' && exit\nexec qemu-system-x86_64 \"$@\"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	write := func(text string) {
		if err := os.WriteFile(config, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		fault(t, l, lab.RestartColod, host)
	}
	changed := strings.Replace(original, "    vm:\n", "    vm:\n      qemu: "+script+"\n", 1)
	if changed == original {
		t.Fatalf("no vm in %s:\n%s", config, original)
	}
	write(changed)
	return func() { write(original) }
}

// awaitPeers waits until a host that was started again is ready for a copy of the VM, and the
// primary knows.
func awaitPeers(t *testing.T, l *lab.Lab, host string) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(50 * time.Millisecond) {
		st, err := l.HostStatus(t.Context(), host)
		if err == nil && st.State == "standby" {
			if primary, err := l.HostStatus(t.Context(), st.Speaker); err == nil &&
				slices.ContainsFunc(primary.Peers, func(p api.Peer) bool { return p.Node == host && p.Up }) {
				return
			}
		}
		if time.Now().After(deadline) {
			t.Fatalf("node %s does not stand by: %+v, %v", host, st, err)
		}
	}
}
