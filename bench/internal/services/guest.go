package services

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"colod/bench/rig"
	"colod/bench/vmlab"
	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/lab"
	"colod/internal/workload/client"
	"colod/qmp"
)

// guest is the Debian with all servers, in a lab.
type guest struct {
	*lab.Lab
	disk       string
	system     string
	generation uint64                   // in which it became protected last
	logins     map[string]time.Duration // their time in each warm-up
}

// bootGuest returns when all servers run, and the guest is protected unless the system is native.
func bootGuest(t *rig.TB, opt lab.Options, disk, system string) *guest {
	began := time.Now()
	opt.Own, opt.Memory = &lab.Own{Image: filepath.Join(disk, "disk.qcow2")}, "768M"
	opt.Native, opt.Defaults = system == native, system != native
	if system == epoch || system == adaptive {
		opt.Mode = system
	}
	l, err := vmlab.Up(t, opt)
	t.Must(err)
	g := &guest{Lab: l, disk: disk, system: system, logins: map[string]time.Duration{}}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	ssh := append([]string{"ssh"}, client.SSHArgs(filepath.Join(disk, "id_ed25519"), filepath.Join(disk, "known_hosts"))...)
	// A login before the end of the boot waits for it. The units' processes then still have to open their ports.
	const booted = `systemctl is-system-running --wait || systemctl --failed; until ss -Hlnt sport 502 | grep -q .; do sleep 0.5; done`
	out, err := l.Command(ctx, lab.Client, append(ssh, "root@"+l.GuestIPv4(), booted)...).CombinedOutput()
	if err != nil {
		t.Fatalf("wait for the guest's servers: %v: %s", err, out)
	}
	if system != native {
		g.awaitProtected(t, 0)
	}
	t.Logf("%s: the guest is ready after %.0f s: %s", system, time.Since(began).Seconds(), out)
	return g
}

func (g *guest) runClients(t *rig.TB, load string, clients int, length time.Duration) (outcome, error) {
	return runClients(t.Context(), g.Lab, filepath.Join(g.disk, "root"), load, clients, length)
}

// warmUp runs a load once, so that the emulator translates the service's code. It returns the time of the clients' logins.
func (g *guest) warmUp(t *rig.TB, l load, clients int) time.Duration {
	key, began := fmt.Sprint(l.name, "/", clients), time.Now()
	if _, isWarm := g.logins[key]; !isWarm {
		o, err := g.runClients(t, l.name, clients, 2*time.Second)
		if errors.Is(err, errNoOperation) { // the logins took the whole run, and pgbench then does not print their time
			o.setup, err = time.Since(began), nil
		}
		t.Must(err)
		g.logins[key] = o.setup
	}
	return g.logins[key]
}

func (g *guest) isBase() bool { return strings.HasPrefix(g.system, base) }

// setPaused pauses or resumes the guest. An idle one would take a quarter of a processor for each copy, because sipp polls.
func (g *guest) setPaused(t *rig.TB, isPaused bool) {
	command := "cont"
	if isPaused {
		command = "stop"
	}
	if g.system != native {
		st, err := g.Status(t.Context())
		t.Must(err)
		t.Must(g.Operate(t.Context(), st.Speaker, "vm", command, st.Pair))
		return
	}
	monitor, err := qmp.Dial(t.Context(), g.NativeMonitor(), nil)
	t.Must(err)
	defer monitor.Close()
	t.Must(monitor.Run(t.Context(), command, nil, nil))
}

// awaitProtected returns when the pair is protected in a generation after the given one.
func (g *guest) awaitProtected(t *rig.TB, after uint64) *lab.Status {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	for {
		st, err := g.Status(ctx)
		if err == nil && st.Generation > after && st.Protected() {
			g.generation = st.Generation
			return st
		}
		select {
		case <-ctx.Done():
			t.Fatalf("the guest is not protected: %v%s", ctx.Err(), g.Logs(15))
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// findProcessor returns the thread that runs the primary's processor, or the unprotected guest's.
func (g *guest) findProcessor(t *rig.TB) processor {
	node := lab.NodeA
	if g.system != native {
		node = g.awaitProtected(t, 0).Speaker
	}
	pid, err := g.VM(node)
	t.Must(err)
	p, err := findBusiestThread(pid)
	t.Must(err)
	return p
}

// cost is what some checkpoints have cost.
type cost struct {
	checkpoints, differences int
	paused, ahead            time.Duration
}

// costSince adds up the checkpoints since a time. It fails if the protection was interrupted.
func (g *guest) costSince(t *rig.TB, since time.Time) (c cost) {
	st, err := g.Status(t.Context())
	t.Must(err)
	if st.Generation != g.generation || !st.Protected() {
		t.Fatalf("the protection was interrupted: %s, %s%s", st.State, st.Reason, g.Logs(15))
	}
	older := false
	t.Must(api.NewClient(g.Socket(st.Speaker)).Checkpoints(t.Context(), st.Pair, "", func(r api.CheckpointRecord) error {
		if r.Time.Before(since) {
			older = true
			return nil
		}
		c.checkpoints++
		if slices.ContainsFunc(r.Reasons, func(reason string) bool { return !pair.Planned(reason) }) {
			c.differences++
		}
		c.ahead += time.Duration(r.AheadMS * float64(time.Millisecond))
		c.paused += time.Duration(r.StopMS * float64(time.Millisecond))
		return nil
	}))
	if !older {
		t.Fatalf("more checkpoints than the %d that the daemon remembers: measure for a shorter time", c.checkpoints)
	}
	return c
}
