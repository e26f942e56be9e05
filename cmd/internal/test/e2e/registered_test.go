package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/qmp"
)

// TestRegisteredSpare has a third host that is in no VM's list of hosts: only the registry in etcd
// knows it. It takes the place of a secondary that is lost, and then the primary moves to it, as a
// planned act, under the eyes of the same clients.
func TestRegisteredSpare(t *testing.T) {
	beside(t)
	l := up(t, "registered", lab.Options{Hosts: 3, Registered: true, Witness: "etcd", Members: 3, Paths: 2})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.Logs(60))
		}
	})
	watch(t, l)
	first := awaitRoles(t, l, lab.HostA, lab.HostB)
	s := begin(t, l, working, ordinary()...)
	start := time.Now()
	fault(t, l, lab.KillHost, first.Standby)
	st := awaitRoles(t, l, first.Speaker, lab.HostC)
	t.Logf("node %s, which no list names, took the place of %s after %v: %s", lab.HostC, first.Standby, time.Since(start).Round(time.Millisecond), st.Reason)
	if err := l.Operate(t.Context(), first.Speaker, "migrate", st.Pair, "--to", lab.HostC, "--role", "primary"); err != nil {
		t.Fatal(err)
	}
	st = awaitRoles(t, l, lab.HostC, "")
	t.Logf("the speaker moved to %s: %s", lab.HostC, st.Reason)
	fault(t, l, lab.Heal, first.Standby)
	// From there to the host that has just come back, which has no role.
	awaitPeers(t, l, first.Standby)
	if err := l.Operate(t.Context(), lab.HostC, "migrate", st.Pair, "--to", first.Standby, "--role", "primary"); err != nil {
		t.Fatal(err)
	}
	st = awaitRoles(t, l, first.Standby, "")
	t.Logf("the speaker moved to the third node, %s: %s", first.Standby, st.Reason)
	finished(t, s)
}

// TestForeignMigration lets somebody else migrate the VM away at QEMU's own monitor while colod
// does not run: the next colod finds what remained, takes it for no failure, and no host starts the
// VM a second time.
func TestForeignMigration(t *testing.T) {
	beside(t)
	l := up(t, "foreign", lab.Options{NoRestart: true, Witness: "etcd", Members: 1})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.Logs(60))
		}
	})
	before := awaitRoles(t, l, "", "")
	fault(t, l, lab.KillHost, before.Standby) // the VM must be unprotected, because a VM that is being copied cannot be migrated
	awaitPrimary(t, l, before)
	awaitHost(t, l, before.Speaker, "solo") // before that it is still being freed from its copy
	// The primary's QEMU forgets COLO right after that, and nobody waits for it; what is asked of
	// QEMU now waits behind it.
	for _, what := range []string{"pause", "resume"} {
		if err := l.Operate(t.Context(), before.Speaker, what, before.Pair); err != nil {
			t.Fatal(err)
		}
	}
	fault(t, l, lab.KillColod, before.Speaker)
	if err := migrateAway(qmp.Socket(filepath.Join(filepath.Dir(l.Socket(before.Speaker)), "vm", before.Pair), qmp.FileQMP), filepath.Join(l.Dir(), "away.sock")); err != nil {
		t.Fatal(err)
	}
	fault(t, l, lab.Heal, "")
	for _, n := range lab.Hosts {
		awaitHost(t, l, n, "stopped")
	}
	after, err := l.HostStatus(t.Context(), before.Speaker)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("generation %d -> %d: %s", before.Generation, after.Generation, after.Reason)
	time.Sleep(5 * time.Second)
	for _, n := range lab.Hosts {
		if pid, err := l.FindQEMU(n); err == nil {
			t.Errorf("process %d of node %s runs the guest that was migrated away", pid, n)
		}
	}
	if err := l.Operate(t.Context(), before.Speaker, "start", before.Pair); err != nil {
		t.Fatal(err)
	}
	again(t, l)
}

// awaitHost waits until a host's VM is in a state.
func awaitHost(t *testing.T, l *lab.Lab, host, state string) {
	t.Helper()
	for deadline := time.Now().Add(3 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
		st, err := l.HostStatus(t.Context(), host)
		if err == nil && st.State == state {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("node %s is not %s: %+v, %v", host, state, st, err)
		}
	}
}

// migrateAway tells the QEMU at the monitor to migrate its VM to the unix socket at, where it is
// swallowed.
func migrateAway(monitor, at string) error {
	ln, err := net.Listen("unix", at)
	if err != nil {
		return err
	}
	defer ln.Close()
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				_, _ = io.Copy(io.Discard, c)
			}()
		}
	}()
	var d net.Dialer
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	c, err := d.DialContext(ctx, "unix", monitor)
	if err != nil {
		return err
	}
	defer c.Close()
	deadline, _ := ctx.Deadline()
	if err := c.SetDeadline(deadline); err != nil {
		return err
	}
	in := bufio.NewReader(c)
	ask := func(command string, args map[string]any) (json.RawMessage, error) {
		if err := json.NewEncoder(c).Encode(map[string]any{"execute": command, "arguments": args}); err != nil {
			return nil, err
		}
		for {
			line, err := in.ReadBytes('\n')
			if err != nil {
				return nil, err
			}
			var said struct {
				Return json.RawMessage `json:"return"`
				Error  json.RawMessage `json:"error"`
			}
			if err := json.Unmarshal(line, &said); err != nil {
				return nil, err
			}
			switch {
			case said.Error != nil:
				return nil, fmt.Errorf("%s: %s", command, said.Error)
			case said.Return != nil:
				return said.Return, nil
			}
		}
	}
	if _, err := ask("qmp_capabilities", map[string]any{}); err != nil {
		return err
	}
	// The VM was protected before, and QEMU keeps what a migration of it is to do: colod has to
	// have taken it back.
	have, err := ask("query-migrate-capabilities", map[string]any{})
	if err != nil {
		return err
	}
	var caps []struct {
		Capability string
		State      bool
	}
	if err := json.Unmarshal(have, &caps); err != nil {
		return err
	}
	for _, c := range caps {
		if c.State && (c.Capability == "x-colo" || c.Capability == "return-path") {
			return fmt.Errorf("the migration would begin COLO: %s is on", c.Capability)
		}
	}
	if _, err := ask("migrate", map[string]any{"uri": "unix:" + at}); err != nil {
		return err
	}
	for {
		b, err := ask("query-migrate", map[string]any{})
		if err != nil {
			return err
		}
		var m struct{ Status string }
		if err := json.Unmarshal(b, &m); err != nil {
			return err
		}
		switch m.Status {
		case "completed":
			return nil
		case "failed", "cancelled":
			return fmt.Errorf("migrate: %s", b)
		}
		time.Sleep(50 * time.Millisecond)
	}
}
