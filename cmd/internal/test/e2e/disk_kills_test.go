package e2e

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/image"
	"colod/internal/test/must"
)

// TestDiskKillsInCheckpoints kills the QEMU, the daemon and the host of each side, at random
// moments of checkpoints. The same connections and the same chain of synced writes last through all
// of it.
func TestDiskKillsInCheckpoints(t *testing.T) {
	for i, mode := range []string{"lockstep", "epoch"} {
		t.Run(mode, func(t *testing.T) {
			beside(t)
			killInCheckpoints(t, mode, rand.New(rand.NewPCG(seed, uint64(i))))
		})
	}
}

func killInCheckpoints(t *testing.T, mode string, rng *rand.Rand) {
	l := up(t, "k"+mode[:4], lab.Options{
		Mode: mode, Defaults: true, Wire: "1gbit", NoRestart: true,
		Timeout: 2 * time.Second, // also in the campaign, whose checkpoints keep the processors busy
		Disk:    "64M", MoreDisks: []lab.Disk{{Size: "8M", Kind: "replicated"}},
	})
	defer func() {
		if t.Failed() {
			t.Logf("seed %d, logs of the hosts:\n%s", seed, l.Logs(80))
		}
	}()
	awaitWrites := startChain(t, l)
	clients := begin(t, l, working, client.Load{Kind: client.Echo, Rate: 10 << 10}, client.Load{Kind: client.Redis, Size: 1, Rate: 5})
	ranAhead, n := 0, rounds(6, 200)
	for round := range n {
		kind := []string{lab.KillQEMU, lab.KillColod, lab.KillHost}[round/2%3]
		before := status(t, l)
		victim, role := before.Speaker, "primary"
		if round%2 == 1 {
			victim, role = other(victim), "secondary"
		}
		if before.Checkpoints.Last.AheadMS > 0 {
			ranAhead++
		}
		kill := prepareKill(t, l, kind, victim)
		into := awaitMomentInCheckpoint(t, l, before.Speaker, rng)
		kill()
		awaitPrimary(t, l, before)
		awaitWrites()
		fault(t, l, lab.Heal, "")
		awaitReplication(t, l)
		writes := awaitWrites()
		unbroken(t, clients, fmt.Sprint("round ", round+1))
		t.Logf("round %d: %s of the %s, %v into a checkpoint; %d writes", round+1, kind, role, into, writes)
	}
	finished(t, clients)
	if t.Logf("before %d of %d kills, the last checkpoint had run ahead", ranAhead, n); ranAhead == 0 {
		t.Error("the primary never ran ahead")
	}
}

// awaitReplication also serves a VM that is hardly ever between two checkpoints.
func awaitReplication(t *testing.T, l *lab.Lab) {
	t.Helper()
	for limit := time.Now().Add(3 * time.Minute); ; time.Sleep(50 * time.Millisecond) {
		st, err := l.Status(t.Context())
		if err == nil && replicating(st) && st.Role == "speaker" {
			return
		}
		if time.Now().After(limit) {
			t.Fatalf("the VM is not protected: %+v, %v", st, err)
		}
	}
}

// prepareKill returns a fault that hits at once. A host is frozen first, because its end takes a
// while.
func prepareKill(t *testing.T, l *lab.Lab, kind, host string) func() {
	vm, err := l.FindQEMU(host)
	must.OK(t, err)
	daemon, err := l.Daemon(host)
	must.OK(t, err)
	return func() {
		switch kind {
		case lab.KillQEMU:
			must.OK(t, syscall.Kill(vm, syscall.SIGKILL))
		case lab.KillColod:
			must.OK(t, syscall.Kill(daemon, syscall.SIGKILL))
		default:
			must.OK(t, syscall.Kill(daemon, syscall.SIGSTOP))
			must.OK(t, syscall.Kill(vm, syscall.SIGSTOP))
			fault(t, l, kind, host)
		}
	}
}

// awaitMomentInCheckpoint returns at a random moment of a checkpoint, with the time since its
// request. If the checkpoint ends before that moment, it takes the next one.
func awaitMomentInCheckpoint(t *testing.T, l *lab.Lab, primary string, rng *rand.Rand) time.Duration {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	events := make(chan api.Event)
	go l.Events(ctx, primary, func(e api.Event) bool {
		select {
		case events <- e:
		case <-ctx.Done():
		}
		return true
	})
	var began time.Time
	var took time.Duration
	var moment <-chan time.Time
	for {
		select {
		case e := <-events:
			if moment = nil; e.Routine && e.State == "checkpointing" {
				if began = e.Time; took > 0 {
					moment = time.After(time.Until(began.Add(time.Duration(rng.Int64N(2 * int64(took))))))
				}
			} else if !began.IsZero() {
				took = e.Time.Sub(began)
			}
		case <-moment:
			return time.Since(began).Round(100 * time.Microsecond)
		case <-ctx.Done():
			t.Fatal("there are no checkpoints")
		}
	}
}

// startChain runs testdata/chain.c on the VM's second disk, and checks each line of it. The result
// waits for some more writes, and returns how many there were in all.
func startChain(t *testing.T, l *lab.Lab) (awaitWrites func() int64) {
	path := filepath.Join(t.TempDir(), "chain")
	imageTool(t, "cc", "-O2", "-static", "-s", "-o", path, "testdata/chain.c")
	binary, err := os.Open(path)
	must.OK(t, err)
	defer binary.Close()
	ssh := append([]string{"ssh"}, client.SSHArgs(l.SSHKey(), l.KnownHosts())...)
	cmd := l.Command(t.Context(), lab.Client, append(ssh, "root@"+image.IPv4, "cat >/tmp/chain && chmod +x /tmp/chain && /tmp/chain /dev/vdb")...)
	out, err := cmd.StdoutPipe()
	must.OK(t, err)
	cmd.Stdin, cmd.Stderr = binary, cmd.Stdout
	must.OK(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's end has killed it

	var writes atomic.Int64
	broken := make(chan string, 1)
	go func() {
		lines, last := bufio.NewScanner(out), uint64(0)
		for lines.Scan() {
			if _, err := fmt.Sscanf(lines.Text(), fmt.Sprintf("%d %d %%d", writes.Load()+1, last), &last); err != nil {
				break
			}
			writes.Add(1)
		}
		broken <- fmt.Sprintf("after write %d with %d, the VM sends %q", writes.Load(), last, lines.Text())
	}()
	awaitWrites = func() int64 {
		t.Helper()
		for want, limit := writes.Load()+5, time.After(2*time.Minute); writes.Load() < want; {
			select {
			case why := <-broken:
				t.Fatal(why)
			case <-limit:
				t.Fatalf("no write is confirmed after number %d", writes.Load())
			case <-time.After(10 * time.Millisecond):
			}
		}
		return writes.Load()
	}
	awaitWrites()
	return awaitWrites
}
