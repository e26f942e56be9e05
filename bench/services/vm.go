package services

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"colod/bench/rig"
	"colod/bench/vmlab"
	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/internal/util/bounded"
)

// vm is a VM in a lab that runs Debian with all servers. Its system says how it is protected: by
// this colod in lockstep or epoch mode, by an earlier release (base), or not at all (services.go).
type vm struct {
	*lab.Lab
	disk       string
	system     string
	generation uint64                   // in which it became protected last
	logins     map[string]time.Duration // their time in each warm-up

	signals       io.Writer // see openSwitch
	confirmations io.Reader
}

// bootVM returns when all servers run, and the VM is protected if the system protects it.
func bootVM(t *rig.TB, opt lab.Options, disk, system string) *vm {
	began, g := time.Now(), &vm{disk: disk, system: system, logins: map[string]time.Duration{}}
	opt.Own, opt.Memory = &lab.Own{Image: filepath.Join(disk, "disk.qcow2")}, "768M"
	opt.Native, opt.Defaults = !g.isProtected(), g.isProtected()
	if system == epoch {
		opt.Mode = system
	}
	l, err := vmlab.Up(t, opt)
	t.Must(err)
	g.Lab = l
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	// A login before the end of the boot waits for it. The units' processes then still have to open
	// their ports.
	const booted = `systemctl is-system-running --wait || systemctl --failed; until ss -Hlnt sport 502 | grep -q .; do sleep 0.5; done`
	out, err := g.makeLogin(ctx, booted).CombinedOutput()
	// On a busy machine the lab is up before the VM's sshd listens.
	for isLoginFailure(err) && bounded.Sleep(ctx, 2*time.Second) == nil {
		out, err = g.makeLogin(ctx, booted).CombinedOutput()
	}
	if err != nil {
		t.Fatalf("wait for the guest's servers: %v: %s", err, out)
	}
	if g.isProtected() {
		g.awaitProtected(t, 0)
	}
	t.Logf("%s: the guest is ready after %.0f s: %s", system, time.Since(began).Seconds(), out)
	return g
}

// isLoginFailure reports whether ssh itself has failed, which ssh(1) reports as status 255.
func isLoginFailure(err error) bool {
	exit, ok := errors.AsType[*exec.ExitError](err)
	return ok && exit.ExitCode() == 255
}

func (g *vm) runClients(t *rig.TB, load string, clients int, length time.Duration) (outcome, error) {
	return runClients(t.Context(), g.Lab, filepath.Join(g.disk, "root"), load, clients, length)
}

// warmUp runs a load once, so that the emulator translates the service's code. It returns the time
// of the clients' logins.
func (g *vm) warmUp(t *rig.TB, l load, clients int) time.Duration {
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

func (g *vm) isProtected() bool { return g.system != native && g.system != TwoAtOnce }

func (g *vm) isBase() bool { return strings.HasPrefix(g.system, base) }

// openSwitch logs in for setIdle, because a login for each turn would take seconds. It starts the
// SIP server sipp again without its watchdog, which ends it when it has been stopped ten times.
func (g *vm) openSwitch(t *rig.TB) {
	cmd := g.makeLogin(t.Context(), `systemctl stop sip; sipp -sn uas -nostdin -i `+g.IPv4OfVM()+` -p 5060 -watchdog_interval 0 >/dev/null 2>&1 &
		until ss -Hlnu sport 5060 | grep -q .; do kill -0 $! || exit; sleep 0.2; done
		while read -r signal; do kill -s "$signal" $! || exit; echo; done`)
	var err error
	g.signals, err = cmd.StdinPipe()
	t.Must(err)
	g.confirmations, err = cmd.StdoutPipe()
	t.Must(err)
	t.Must(cmd.Start())
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() }) // the lab may have ended it
}

// setIdle stops or continues sipp, whose polling takes a quarter of a processor in each copy.
func (g *vm) setIdle(t *rig.TB, isIdle bool) {
	signal := "CONT"
	if isIdle {
		signal = "STOP"
	}
	_, err := fmt.Fprintln(g.signals, signal)
	if err == nil {
		_, err = g.confirmations.Read(make([]byte, 1))
	}
	if err != nil {
		t.Fatalf("%s: sipp or the login that signals it has ended: %v", g.system, err)
	}
}

func (g *vm) makeLogin(ctx context.Context, script string) *exec.Cmd {
	args := client.SSHArgs(filepath.Join(g.disk, "id_ed25519"), filepath.Join(g.disk, "known_hosts"))
	return g.Command(ctx, lab.Client, slices.Concat([]string{"ssh"}, args, []string{"root@" + g.IPv4OfVM(), script})...)
}

// awaitProtected returns when the VM is protected in a generation after the given one.
func (g *vm) awaitProtected(t *rig.TB, after uint64) *lab.Status {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	var st *lab.Status
	if err := bounded.Poll(ctx, 100*time.Millisecond, func() (bool, error) {
		var err error
		st, err = g.Status(ctx)
		return err == nil && st.Generation > after && st.Protected(), nil
	}); err != nil {
		t.Fatalf("the guest is not protected: %v%s", err, g.Logs(15))
	}
	g.generation = st.Generation
	return st
}

// findProcessor returns the thread that runs the primary's processor, or the unprotected VM's.
func (g *vm) findProcessor(t *rig.TB) processor {
	host := lab.HostA
	if g.isProtected() {
		host = g.awaitProtected(t, 0).Speaker
	}
	pid, err := g.FindQEMU(host)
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
func (g *vm) costSince(t *rig.TB, since time.Time) (c cost) {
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
