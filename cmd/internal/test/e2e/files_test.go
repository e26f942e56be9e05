package e2e

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
)

// TestLossesUnderFileLoads: a VM writes new memory, receives an upload, and writes and reads its
// disk, all at once. Meanwhile the secondary's QEMU, the primary's QEMU and the primary's host are
// lost in turn, also within a checkpoint. The VM checks every byte of its files after each loss.
func TestLossesUnderFileLoads(t *testing.T) {
	for smp := 1; smp <= 2; smp++ {
		t.Run(fmt.Sprintf("smp=%d", smp), func(t *testing.T) {
			beside(t)
			l := up(t, fmt.Sprint("files", smp), lab.Options{SMP: smp, Disk: "64M", Defaults: true, Wire: "1gbit"})
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("logs of the nodes:\n%s", l.Logs(60))
				}
			})
			// The loads of one round take a second.
			s := begin(t, l, working, client.Load{Kind: client.FileLoad, Size: 6 << 20, Rate: 6 << 20, Disk: true})
			random, n := rand.New(rand.NewPCG(seed, uint64(smp))), rounds(3, 50)
			for i := range n {
				loseUnderFileLoad(t, l, s, i, random)
			}
			checked := finished(t, s)[0].Bytes
			t.Logf("%d losses, %d MiB checked", n, checked>>20)
			record(t, map[string]any{"losses": n, "checked_bytes": checked, "seed": seed})
		})
	}
}

func loseUnderFileLoad(t *testing.T, l *lab.Lab, s *client.Session, i int, random *rand.Rand) {
	t.Helper()
	await := func(cond func(client.Report) bool) client.Report {
		t.Helper()
		reports, err := s.Await(3*time.Minute, cond)
		if err != nil {
			t.Fatalf("loss %d: %v", i+1, err)
		}
		return reports[0]
	}
	// A round that has only just begun.
	now := await(working)
	await(func(r client.Report) bool { return r.Rounds > now.Rounds && r.Last == client.FilesChanging })
	before := status(t, l)
	kind, host := lab.KillQEMU, before.Speaker
	switch i % 3 {
	case 0:
		host = other(host)
	case 2:
		kind = lab.KillHost
	}
	time.Sleep(time.Duration(200+random.IntN(400)) * time.Millisecond)
	asked := make(chan struct{})
	go func() {
		defer close(asked)
		_ = l.Operate(t.Context(), before.Speaker, "checkpoint", before.Pair) // it may be cut off
	}()
	time.Sleep(time.Duration(random.IntN(300)) * time.Millisecond)
	fault(t, l, kind, host)
	awaitPrimary(t, l, before)
	<-asked
	if kind == lab.KillHost {
		fault(t, l, lab.Heal, "")
	}
	if again(t, l); t.Failed() {
		t.FailNow()
	}
}
