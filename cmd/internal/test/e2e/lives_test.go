package e2e

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/image"
)

// TestLives gives two hosts random lives: power, disks, cables, bridges and etcd are lost and come
// back in any order, and operators type commands at the wrong time. No write that the VM has
// answered is lost, no two hosts send different bytes in the VM's name, and soon after the last
// repair the VM is in service again.
func TestLives(t *testing.T) {
	beside(t)
	// The troubles are short, and have to be noticed. A host that is taken for lost is one more of
	// them.
	l := up(t, "lives", lab.Options{Disk: "32M", Witness: "etcd", Members: 1, Timeout: shippedTimeout})
	w, err := l.Observe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	saves := startSaving(t, l)
	seed := seed
	if !long {
		seed = 2026 // the second life has a new disk and a loss of all power
	}
	var served, protected figures
	for n := range rounds(2, 100) {
		awaitRoles(t, l, "", "")
		life := &life{t: t, l: l, rng: rand.New(rand.NewPCG(seed, uint64(n)))}
		life.live()
		t.Logf("life %d (seed %d): %s", n, seed, life)
		repaired := time.Now()
		last, err := saves.next(2*time.Minute, life.want)
		if err != nil {
			t.Fatalf("life %d: %v\n%s", n, err, l.Logs(80))
		}
		served = append(served, time.Since(repaired).Seconds())
		awaitRoles(t, l, "", "")
		protected = append(protected, time.Since(repaired).Seconds())
		t.Logf("life %d: in service after %.1f s, protected after %.1f s, %d writes", n, served[n], protected[n], last)
		if seen, err := w.Report(); err != nil || seen.Conflicts > 0 {
			t.Fatalf("life %d: the nodes contradict each other: %+v, %v\n%s", n, seen.Listed, err, l.Logs(80))
		}
	}
	t.Logf("from the last repair, s: in service %s; protected %s", served, protected)
	record(t, map[string]any{"served_s": served, "protected_s": protected})
}

// life is what happens to two hosts between two moments in which the VM is protected.
type life struct {
	t    *testing.T
	l    *lab.Lab
	rng  *rand.Rand
	said []string
	off  bool // an operator has shut the VM down

	silent int // seconds without the VM after the last repair
}

func (f *life) String() string { return strings.Join(f.said, ", ") }

func (f *life) note(format string, args ...any) {
	f.said = append(f.said, fmt.Sprintf(format, args...))
}

// live causes one to three troubles, with operators between them, and repairs them in any order.
func (f *life) live() {
	hosts := slices.Clone(f.l.Hosts())
	if f.rng.IntN(4) == 0 {
		// Only now, as both hosts have the VM's data, may one of them lose its own data.
		host := hosts[f.rng.IntN(len(hosts))]
		f.note("%s loses power and its disk", host)
		fault(f.t, f.l, lab.KillHost, host)
		newDisk(f.t, f.l, host)
	}
	for range 1 + f.rng.IntN(3) {
		f.trouble(hosts[f.rng.IntN(len(hosts))])
		f.wait()
		if f.rng.IntN(2) == 0 {
			words := []string{"start", "shutdown", "failover", "migrate", "protect", "checkpoint"}[f.rng.IntN(6)]
			f.operator(hosts[f.rng.IntN(len(hosts))], words)
		}
	}
	f.wait()
	f.rng.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
	for _, host := range hosts {
		fault(f.t, f.l, lab.Heal, host)
		f.note("%s is repaired", host)
		f.wait()
	}
	fault(f.t, f.l, lab.Heal, "") // etcd too
}

// want is called for each second without the VM. Whoever shut it down types start until it is
// back: it may still be ending, and start is refused for that. If the copy died just before the
// primary's host, colod cannot know whether the primary went on alone, and leaves it to a person.
func (f *life) want() {
	f.silent++
	if f.off {
		f.operator(f.l.Hosts()[0], "start")
	}
	if f.silent > 40 {
		f.operator(f.l.Hosts()[f.silent%2], "start --force --yes")
	}
}

func (f *life) wait() { time.Sleep(time.Duration(f.rng.IntN(4000)) * time.Millisecond) }

func (f *life) trouble(host string) {
	kinds := []string{"power", "power of both", "bridge", lab.KillQEMU, lab.KillColod, lab.RestartColod, lab.Partition, lab.Isolate, lab.CutLAN, lab.CutWitness, lab.StopWitness}
	kind := kinds[f.rng.IntN(len(kinds))]
	f.note("%s at %s", kind, host)
	switch kind {
	case "power":
		fault(f.t, f.l, lab.KillHost, host)
	case "power of both":
		powerOff(f.t, f.l, f.l.Hosts())
	case "bridge":
		remake := "ip link del br0; ip link add br0 type bridge mcast_snooping 0 forward_delay 0; ip link set lan0 master br0; ip link set br0 up"
		if out, err := f.l.Command(f.t.Context(), host, "sh", "-c", remake).CombinedOutput(); err != nil {
			f.t.Fatalf("make the bridge of %s again: %v: %s", host, err, out)
		}
	case lab.KillQEMU, lab.KillColod, lab.RestartColod:
		if _, err := f.l.Fault(f.t.Context(), kind, host); err != nil {
			f.note("there was none")
		}
	case lab.Partition:
		fault(f.t, f.l, kind, "")
	case lab.StopWitness:
		_, err := f.l.Break(f.t.Context(), lab.Fault{Kind: kind, Path: lab.AllPaths})
		if err != nil {
			f.note("it was stopped")
		}
	default:
		fault(f.t, f.l, kind, host)
	}
}

// operator types a command. It may be refused or fail, and never does harm.
func (f *life) operator(host, words string) {
	ctx, cancel := context.WithTimeout(f.t.Context(), 20*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, program, append(strings.Fields(words), "guest", "--socket", f.l.Socket(host))...).CombinedOutput()
	f.off = f.off || words == "shutdown"
	f.note("%s is typed on %s (%s)", words, host, strings.TrimSpace(strings.Split(string(out)+fmt.Sprint(err), "\n")[0]))
}

// saving is a client whose numbers the VM's redis saves on the disk before it answers.
type saving struct {
	answered atomic.Int64 // the last number
	lost     atomic.Bool  // a number has come again
}

// startSaving starts the client, which connects again whenever its connection has ended.
func startSaving(t *testing.T, l *lab.Lab) *saving {
	s := &saving{}
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	done.Go(func() {
		for ctx.Err() == nil && !s.lost.Load() {
			var conn net.Conn
			if err := l.In(lab.Client, func() (err error) {
				conn, err = (&net.Dialer{Timeout: 2 * time.Second}).DialContext(ctx, "tcp", net.JoinHostPort(image.IPv4, "6379"))
				return err
			}); err == nil {
				s.save(ctx, conn)
				conn.Close()
			}
			time.Sleep(50 * time.Millisecond)
		}
	})
	t.Cleanup(func() { cancel(); done.Wait() })
	return s
}

// save counts on one connection until it ends.
func (s *saving) save(ctx context.Context, conn net.Conn) {
	answers := bufio.NewReader(conn)
	for ctx.Err() == nil && conn.SetDeadline(time.Now().Add(10*time.Second)) == nil {
		if _, err := fmt.Fprint(conn, "INCR saved\r\n"); err != nil {
			return
		}
		var n int64
		if line, err := answers.ReadString('\n'); err != nil {
			return
		} else if _, err := fmt.Sscanf(line, ":%d", &n); err != nil {
			return // redis is still reading its file
		}
		if n <= s.answered.Swap(n) {
			s.lost.Store(true)
			return
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// next waits for a new answer, and returns its number. Every second without one it calls silent.
func (s *saving) next(limit time.Duration, silent func()) (int64, error) {
	before, told := s.answered.Load(), time.Now()
	for end := time.Now().Add(limit); ; time.Sleep(20 * time.Millisecond) {
		if time.Since(told) > time.Second {
			silent()
			told = time.Now()
		}
		switch n := s.answered.Load(); {
		case s.lost.Load():
			return n, fmt.Errorf("the guest has lost writes: it counts to %d again", n)
		case n > before:
			return n, nil
		case time.Now().After(end):
			return n, fmt.Errorf("the guest has not answered for %s", limit)
		}
	}
}
