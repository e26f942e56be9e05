package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/guest"
	"colod/qmp"
)

// changing is how many MiB of memory the VM changes all the time.
const changing = 16

// TestChangingMemory: a VM checks and changes its memory all the time, and each checkpoint sends
// only the differences. Its primary's QEMU is lost again and again, also within a checkpoint, and
// the VM never finds anything wrong. COLOD_QEMU names another QEMU.
func TestChangingMemory(t *testing.T) {
	beside(t)
	// A bound on pauses would cut the checkpoints that this test looks at into smaller ones.
	l := up(t, "memory", lab.Options{Changing: changing, Differences: "64M", Checkpoint: "{max_pause: 0s}", QEMU: os.Getenv("COLOD_QEMU")})
	if _, err := l.SlowWire(t.Context(), "1gbit"); err != nil { // on a faster wire the hosts may send whole pages
		t.Fatal(err)
	}
	if said := consoles(t, l); !strings.Contains(said, guest.DirtyReady) {
		t.Fatalf("the guest does not change its memory: %s", said)
	}
	s := begin(t, l, working, client.Load{Kind: client.Echo, Rate: 40 << 10, Name: "echo"})
	n := rounds(2, 50)
	var gaps, agains figures
	var sent, wire uint64
	random := rand.New(rand.NewPCG(seed, 0))
	for i := range n {
		before := status(t, l)
		c := differences(t, l, before)
		sent, wire = sent+c.Bytes, wire+c.WireBytes
		asked := make(chan struct{})
		go func() {
			defer close(asked)
			_ = l.Operate(t.Context(), before.Speaker, "checkpoint", before.Pair) // it is cut off
		}()
		time.Sleep(time.Duration(random.IntN(60)) * time.Millisecond)
		fault(t, l, lab.KillQEMU, before.Speaker)
		awaitPrimary(t, l, before)
		<-asked
		agains = append(agains, float64(again(t, l).Milliseconds()))
		gaps = append(gaps, silence(unbroken(t, s, "after the takeover")))
		if said := consoles(t, l); strings.Contains(said, guest.DirtyWrong) {
			t.Fatalf("takeover %d: the guest's consoles: %s", i+1, said)
		}
	}
	finished(t, s)
	t.Logf("%d takeovers: silence of clients, ms: %s; protected again, ms after the new record: %s; of %d MiB of state %d were sent", n, gaps, agains, sent>>20, wire>>20)
}

// differences asks for checkpoints until one sends only what differs. That takes two or more: a
// page is known once it was sent, and a VM that got little time between two checkpoints has not
// changed all of its pages yet.
func differences(t *testing.T, l *lab.Lab, s *lab.Status) *api.CheckpointRecord {
	t.Helper()
	var all []string
	for range 10 {
		if err := l.Operate(t.Context(), s.Speaker, "checkpoint", s.Pair); err != nil {
			t.Fatal(err)
		}
		c := status(t, l).Checkpoints.Last
		if c.Bytes > changing<<20/2 && c.WireBytes <= c.Bytes/4 {
			return c
		}
		all = append(all, fmt.Sprintf("%d of %d", c.WireBytes, c.Bytes))
	}
	t.Fatalf("checkpoints sent %s bytes: not only the differences", strings.Join(all, ", "))
	return nil
}

// consoles is what the two copies of the VM have printed.
func consoles(t *testing.T, l *lab.Lab) string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(l.Dir(), "*", "r", "vm", "*", qmp.FileConsole))
	if err != nil || len(paths) == 0 {
		t.Fatalf("no console in %s: %v", l.Dir(), err)
	}
	var all strings.Builder
	for _, p := range paths {
		all.WriteString(readFile(p))
	}
	return all.String()
}
