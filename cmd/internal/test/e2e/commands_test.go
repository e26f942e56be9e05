package e2e

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/internal/test/must"
)

// stepLimit is how long a command, a boot or a copy may take. It only tells a hang from a slow
// machine.
const stepLimit = 4 * time.Minute

// TestRandomCommands types right and wrong commands at both hosts, in one situation after the
// other. After each command the VM serves clients, unless it was stopped or paused on purpose, and
// it has the last write that it confirmed. When the situation is over, at most one command protects
// it again.
func TestRandomCommands(t *testing.T) {
	beside(t)
	l := up(t, "commands", lab.Options{Disk: "32M", Witness: "etcd", Members: 1, Timeout: 3 * time.Second})
	a := &admin{t: t, l: l, dir: t.TempDir(), values: []int{0}, disks: 1, sizeMiB: 32, counts: map[string]int{}}
	defer func() {
		t.Logf("%d commands: %v", a.typed, a.counts)
		if t.Failed() {
			t.Logf("logs of the hosts:\n%s", l.Logs(120))
		}
	}()
	seed, length := seed, 12
	if !long {
		seed, length = 1, 6
	}
	a.checkWrites()
	for n := 0; a.typed < rounds(length*5, 500); n++ {
		a.rng = rand.New(rand.NewPCG(seed, uint64(n)))
		a.now = situations[n%len(situations)]
		a.hosts = l.Hosts()
		t.Logf("situation %d of seed %d: %s", n, seed, a.now.name)
		leave := a.now.enter(a)
		for range length {
			a.typeCommand(a.chooseCommand())
			if a.now.calm {
				a.restoreProtection()
			} else if !a.mayBeOff {
				a.checkWrites()
			}
		}
		leave()
		a.hosts = l.Hosts()
		a.restoreProtection()
	}
	record(t, map[string]any{"commands": a.typed, "outcomes": a.counts})
}

// situation is what the hosts go through while commands are typed.
type situation struct {
	name      string
	enter     func(*admin) (leave func())
	calm      bool // the VM is protected before each command, so right commands have to succeed
	noWitness bool
}

var situations = []situation{
	{name: "protected", calm: true, enter: func(*admin) func() { return func() {} }},
	{name: "being copied", enter: func(a *admin) func() {
		undo, err := a.l.SlowWire(a.t.Context(), "100mbit")
		must.OK(a.t, err)
		before := status(a.t, a.l)
		fault(a.t, a.l, lab.KillQEMU, before.Standby)
		a.await("the copy", func(st *lab.Status) bool { return st.State == "syncing" || st.Generation > before.Generation+1 })
		return undo
	}},
	{name: "the primary's host is off", enter: func(a *admin) func() { return a.switchOff(status(a.t, a.l).Speaker) }},
	{name: "paused", enter: func(a *admin) func() { return a.prepare("pause guest") }},
	{name: "the witness is off", noWitness: true, enter: func(a *admin) func() {
		fault(a.t, a.l, lab.StopWitness, "")
		return func() { fault(a.t, a.l, lab.StartWitness, "") }
	}},
	{name: "stopped", enter: func(a *admin) func() { return a.prepare("shutdown guest") }},
	{name: "the secondary's host is off", enter: func(a *admin) func() { return a.switchOff(status(a.t, a.l).Standby) }},
	{name: "being taken over", enter: func(a *admin) func() {
		fault(a.t, a.l, lab.KillQEMU, status(a.t, a.l).Speaker)
		return func() {}
	}},
}

// admin types the commands, and knows what they should have done.
type admin struct {
	t     *testing.T
	l     *lab.Lab
	rng   *rand.Rand
	dir   string // for backups
	now   situation
	hosts []string // that are on

	mayBeOff bool  // a command was to stop or pause the VM, and none has started it since
	written  int   // the last value that was sent to the VM
	values   []int // that the VM may have: the confirmed one, and those whose fate is not known

	disks, sizeMiB     int // as configured; the size is that of the first disk
	deletions          int // how often a command was to delete the VM
	snapshots, backups []savedDisks

	typed  int
	counts map[string]int // of commands by their outcome
}

// savedDisks is a snapshot or a backup.
type savedDisks struct {
	name      string
	values    []int
	disks     int
	deletions int
}

func (a *admin) switchOff(host string) (on func()) {
	fault(a.t, a.l, lab.KillHost, host)
	a.hosts = []string{other(host)}
	return func() { fault(a.t, a.l, lab.Heal, host) }
}

// prepare stops or pauses the VM.
func (a *admin) prepare(line string) (leave func()) {
	a.mayBeOff = true
	if said, err := a.run(pick(a.rng, a.hosts...), line); err != nil {
		a.t.Fatalf("colod %s: %v", line, said)
	}
	return func() {}
}

func (a *admin) run(host, line string) (said string, err error) {
	ctx, cancel := context.WithTimeout(a.t.Context(), stepLimit)
	defer cancel()
	cmd := a.l.Command(ctx, host, append([]string{program}, strings.Fields(line)...)...)
	cmd.Env = append(os.Environ(), "COLOD_SOCKET="+a.l.Socket(host))
	began := time.Now()
	out, err := cmd.CombinedOutput()
	said = strings.TrimSpace(string(out))
	last := said[strings.LastIndexByte(said, '\n')+1:]
	a.t.Logf("%s# colod %s: exit status %d after %.1f s: %.300s", host, line, cmd.ProcessState.ExitCode(), time.Since(began).Seconds(), last)
	switch {
	case ctx.Err() != nil:
		a.t.Fatalf("the command hangs:\n%s", said)
	case strings.Contains(said, "goroutine "), strings.Contains(said, "was killed"):
		a.t.Fatalf("the command has crashed, or has killed a VM that obeys its power button:\n%s", said)
	}
	return said, err
}

// typeCommand types a command on a host that is on, and judges its outcome.
func (a *admin) typeCommand(c command) {
	if c.waits && a.now.noWitness {
		c.line += " --timeout 2s"
	}
	a.typed++
	a.mayBeOff = a.mayBeOff || c.ends
	if c.deletes {
		a.deletions++
	}
	said, err := a.run(pick(a.rng, a.hosts...), c.line)
	switch {
	case err == nil && c.verdict == wrong:
		a.t.Errorf("a wrong command was accepted:\n%s", said)
	case err != nil && c.verdict == right && a.now.calm:
		a.t.Errorf("a right command has failed:\n%s", said)
	case err != nil && said == "":
		a.t.Fatal("a command has failed without a word")
	case err != nil && c.failed != nil:
		c.failed(said)
	case err == nil && c.done != nil:
		c.done()
	}
	a.counts[string(c.verdict)+map[bool]string{true: ", accepted", false: ", refused"}[err == nil]]++
}

func (a *admin) await(what string, holds func(*lab.Status) bool) {
	a.t.Helper()
	for limit := time.Now().Add(stepLimit); ; time.Sleep(50 * time.Millisecond) {
		st, err := a.l.Status(a.t.Context())
		if err == nil && holds(st) {
			return
		}
		if time.Now().After(limit) {
			a.t.Fatalf("waited in vain for %s: %+v, %v", what, st, err)
		}
	}
}

// restoreProtection waits until the VM is protected. If that was stopped or paused on purpose, it
// types the one command that is needed. A host refuses that while it misses the other one or the
// witness.
func (a *admin) restoreProtection() {
	typed, tries := false, 0
	a.await("protection", func(st *lab.Status) bool {
		line := ""
		switch {
		case st.Node == st.Speaker && replicating(st) && !st.Paused && !strings.Contains(st.Reason, "shut down"):
			return true
		case !a.mayBeOff || typed:
		case st.State == "stopped":
			line = "start guest --create"
		case st.Paused && st.Node == st.Speaker:
			line = "resume guest"
		}
		if line != "" {
			time.Sleep(time.Duration(min(tries/2, 10)) * 200 * time.Millisecond)
			_, err := a.run(a.hosts[tries%len(a.hosts)], line)
			typed, tries = err == nil, tries+1
		}
		return false
	})
	a.mayBeOff = false
	a.checkWrites()
}

// checkWrites replaces a value that the VM's redis keeps on its disk, and checks the old one.
func (a *admin) checkWrites() {
	for limit := time.Now().Add(stepLimit); ; time.Sleep(50 * time.Millisecond) {
		old, err := a.exchangeValue()
		switch {
		case err == nil && !slices.Contains(a.values, old):
			a.t.Fatalf("the VM has lost a confirmed write: it has %d, and not one of %v", old, a.values)
		case err == nil:
			a.values = []int{a.written}
			return
		case time.Now().After(limit):
			a.t.Fatalf("the VM does not serve clients: %v\n%+v", err, status(a.t, a.l))
		}
	}
}

func (a *admin) exchangeValue() (old int, err error) {
	ctx, cancel := context.WithTimeout(a.t.Context(), 500*time.Millisecond) // a booting VM misses the first SYN
	defer cancel()
	conn, err := a.l.DialVM(ctx, 6379)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	must.OK(a.t, conn.SetDeadline(time.Now().Add(30*time.Second)))
	a.written++
	defer func() {
		if err != nil {
			a.values = append(slices.Clone(a.values), a.written)
		}
	}()
	if _, err := fmt.Fprintf(conn, "GETSET value %d\r\n", a.written); err != nil {
		return 0, err
	}
	answer := bufio.NewReader(conn)
	line, err := answer.ReadString('\n')
	switch {
	case err != nil, line == "$-1\r\n":
		return 0, err
	case line[0] != '$': // such as while it reads its file
		return 0, fmt.Errorf("redis answers %q", line)
	}
	if line, err = answer.ReadString('\n'); err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(line))
}
