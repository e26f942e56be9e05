//go:build kvm

package qmp

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
	"colod/qmp/relay"
)

// These tests need a host with KVM, and in COLOD_GUEST the directory of the lab's VM
// (~/.cache/colod/guest-*): see docs/dev/testing.md. The VM sleeps for a second, writes its time
// since boot to its console, and begins again.

// kvmConfig configures a VM with the given MiB of memory.
func kvmConfig(t *testing.T, name string, memory int64) QEMUConfig {
	t.Helper()
	vm := os.Getenv("COLOD_GUEST")
	if vm == "" {
		t.Fatal("COLOD_GUEST is not set: want the directory of the lab's guest")
	}
	dir, err := os.MkdirTemp("", "colod-qmp-")
	must.OK(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return QEMUConfig{
		Name: name, Binary: os.Getenv("COLOD_QEMU"), Accel: KVM, Memory: memory << 20, RunDir: filepath.Join(dir, name), StartTimeout: time.Minute,
		Kernel: filepath.Join(vm, "vmlinuz"), Initrd: filepath.Join(vm, "base.cpio"),
		Append: `console=ttyS0 quiet nokaslr mitigations=off panic=-1 rdinit=/bin/sh -- -c "mkdir -p /proc; mount -t proc proc /proc; while :; do read a b </proc/uptime; echo $a; read -t 1 c; done"`,
	}
}

var uptime = regexp.MustCompile(`(?m)^([0-9]+\.[0-9]+)\r$`)

// uptimes are the times since boot that a QEMU's VM has printed.
func uptimes(t *testing.T, v *QEMU) (all []time.Duration) {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(v.RunDir(), FileConsole))
	must.OK(t, err)
	for _, m := range uptime.FindAllStringSubmatch(string(b), -1) {
		d, err := time.ParseDuration(m[1] + "s")
		must.OK(t, err)
		all = append(all, d)
	}
	return all
}

// nextUptime waits for the next line of the VM in each QEMU.
func nextUptime(t *testing.T, qemus ...*QEMU) (next []time.Duration) {
	t.Helper()
	var was []int
	for _, v := range qemus {
		was = append(was, len(uptimes(t, v)))
	}
	for i, v := range qemus {
		end := time.Now().Add(3 * time.Minute)
		for len(uptimes(t, v)) == was[i] {
			if time.Now().After(end) {
				t.Fatalf("the guest of %s says nothing", v.Name())
			}
			time.Sleep(200 * time.Millisecond) // an emulated host is slow
		}
		next = append(next, uptimes(t, v)[was[i]])
	}
	return next
}

// counterOffset is how far the VM's time stamp counter is from the host's, in ticks; debugfs has to
// be mounted.
func counterOffset(t *testing.T, v *QEMU) int64 {
	t.Helper()
	found, _ := filepath.Glob(fmt.Sprintf("/sys/kernel/debug/kvm/%d-*/vcpu0/tsc-offset", v.PID()))
	if len(found) != 1 {
		t.Fatalf("tsc-offset of process %d: %q", v.PID(), found)
	}
	b, err := os.ReadFile(found[0])
	must.OK(t, err)
	n, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64)
	must.OK(t, err)
	return n
}

// slowCheckpoint takes a checkpoint that the secondary loads so much later.
func slowCheckpoint(t *testing.T, x *pair, late time.Duration) Checkpoint {
	t.Helper()
	events := x.p.Subscribe(0)
	defer events.Close()
	slept := make(chan error, 1)
	go func() {
		for e := range events.C {
			if e.Name != EventStop {
				continue
			}
			err := x.s.proc.signal(unix.SIGSTOP)
			time.Sleep(late)
			if err == nil {
				err = x.s.proc.signal(unix.SIGCONT)
			}
			slept <- err
			return
		}
	}()
	c, err := x.p.Checkpoint(testContext(t, time.Minute))
	must.OK(t, err)
	must.OK(t, <-slept)
	return c
}

// TestKVMTimers: a VM's sleep that is under way when its host is lost ends in time, however far the
// secondary's time stamp counter is from the primary's. On real hosts the counters drift apart with
// the hosts' clocks. Here the secondary loads a checkpoint late, and each further checkpoint half a
// second less so: KVM never corrects its counter.
func TestKVMTimers(t *testing.T) {
	for _, c := range []struct {
		name string
		cpu  string // to the letter; "": as colod launches it
	}{{"colod's processor", ""}, {"timers by the counter", "host"}} {
		t.Run(c.name, func(t *testing.T) {
			config := func(name string, incoming bool) QEMUConfig {
				cfg := kvmConfig(t, name, 128)
				cfg.CPU, cfg.SameCPU = c.cpu, c.cpu != ""
				if incoming && !cfg.SameCPU {
					cfg.CPU, cfg.SameCPU = SteadyCPU("host"), true
				}
				return cfg
			}
			p := launch(t, config("g0", false), false)
			nextUptime(t, p)
			rounds, _ := strconv.Atoi(os.Getenv("COLOD_ROUNDS"))
			for i := range max(rounds, 3) {
				s := launch(t, config(fmt.Sprintf("g%d", i+1), true), true)
				x := protect(t, p, s, relay.Options{})
				for late := 4 * time.Second; late > 0; late -= 500 * time.Millisecond {
					slowCheckpoint(t, x, late)
				}
				t.Logf("counters %.1f billion ticks apart", float64(counterOffset(t, p)-counterOffset(t, s))/1e9)
				var late []time.Duration
				for range 5 { // both copies continue the same sleep
					if _, err := p.Checkpoint(testContext(t, time.Minute)); err != nil {
						t.Fatal(err)
					}
					at := nextUptime(t, p, s)
					late = append(late, at[1]-at[0])
				}
				t.Logf("the copy's sleeps ended so much later than the primary's: %v", late)
				if slices.Sort(late); c.cpu == "" && late[2] > time.Second {
					t.Errorf("the copy's sleeps end late")
				}
				last := nextUptime(t, p)[0]
				killNow(t, p)
				x.cut()
				took := survive(t, s)
				t.Logf("takeover took %v: %v between two lines of the guest", took, nextUptime(t, s)[0]-last)
				p = s
			}
		})
	}
}

// TestKVMFirstCheckpoint: the first checkpoint after a copy stops the VM hardly longer than the
// next ones, however much memory it has.
func TestKVMFirstCheckpoint(t *testing.T) {
	memory, _ := strconv.ParseInt(os.Getenv("COLOD_MEMORY"), 10, 64) // MiB
	memory = max(memory, 256)
	p := launch(t, kvmConfig(t, "p", memory), false)
	nextUptime(t, p)
	s := launch(t, kvmConfig(t, "s", memory), true)
	began := time.Now()
	x := protect(t, p, s, relay.Options{})
	t.Logf("%d MiB copied in %v", memory, time.Since(began))
	var pauses []time.Duration
	for range 6 {
		c, err := x.p.Checkpoint(testContext(t, 10*time.Minute))
		must.OK(t, err)
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.PID()))
		must.OK(t, err)
		_, rss, _ := strings.Cut(string(status), "VmRSS:")
		rss, _, _ = strings.Cut(rss, "\n")
		pauses = append(pauses, c.Pause())
		t.Logf("checkpoint: pause %v; the copy's process has %s", c.Pause(), strings.TrimSpace(rss))
	}
	if most := 3*max(pauses[1], pauses[2], pauses[3], pauses[4], pauses[5]) + time.Second; pauses[0] > most {
		t.Errorf("the first checkpoint stopped the guest for %v, the next ones for %v", pauses[0], pauses[1:])
	}
	nextUptime(t, s)
}
