package disk

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
)

// TestRealCompare: after a takeover only what differs goes to the returning host's images, whatever
// was written there last, and what the VM writes meanwhile is right as well.
func TestRealCompare(t *testing.T) {
	a, b := newHost(t, "a", QCOW2, Raw), newHost(t, "b", QCOW2, Raw)
	a.makeImages()
	a.launch(false)
	a.write(0, 1, "0", "48M")
	a.write(1, 2, "8M", "40M")
	x := protect(t, a, b)
	x.checkpoint()
	// What nobody knows of after the loss of a: its last writes, and what b's copy of the VM has
	// made of them.
	a.write(0, 3, "4M", "192k")
	a.write(0, 3, "60M", "64k")
	a.write(1, 3, "5M", "512")
	b.write(0, 4, "10M", "64k")
	a.end()
	x.takeOver()
	b.write(0, 5, "20M", "1M")
	b.write(1, 5, "30M", "1000k")
	if out := b.io(1, "discard 12M 1M"); !strings.Contains(out, "discard") {
		t.Errorf("discard: %s", out)
	}

	x = prepare(t, b, a)
	// The VM writes while the images are compared and copied, into what is equal and into what
	// differs.
	begun, stop := make(chan struct{}), make(chan struct{})
	written := make(chan int)
	go func() {
		n := 0
		for ; ; n++ {
			select {
			case <-stop:
				written <- n
				return
			default:
			}
			b.write(0, byte(100+n%100), fmt.Sprintf("%dk", 64*(n*37%1000)+4), "4k")
			b.write(1, byte(100+n%100), fmt.Sprintf("%dk", 64*(n*53%1000)+8), "20k")
			if n == 3 {
				close(begun)
			}
		}
	}()
	<-begun
	changed, bytes := x.copyDisks()
	close(stop)
	n := <-written
	t.Logf("%d bytes copied, the guest wrote %d times", bytes, n)
	if most := uint64(6<<20 + 2*n*(64<<10)); !changed || bytes > most {
		t.Errorf("copied %d bytes, changes only %v: want what differs, %d at most", bytes, changed, most)
	}
	x.copyVM()
	x.checkpoint()
	a.reads(0, 0, "60M", "4k")
	x.cut()
	a.end()
	if _, err := b.qemu.LostHeartbeat(testContext(t, 60*time.Second)); err != nil {
		t.Fatal(err)
	}
	b.end()
	for i := range a.layout.Disks {
		if da, db := a.digest(i), b.digest(i); da != db {
			t.Errorf("disk %d differs: %s, %s", i, da, db)
		}
	}
}

// TestRealCompareBroken: a comparison that breaks off leaves nothing behind, and the images are
// copied whole. During a backup it uses the server that is there.
func TestRealCompareBroken(t *testing.T) {
	a, b := newHost(t, "a", Raw), newHost(t, "b", Raw)
	a.makeImages()
	b.makeImages()
	a.launch(false)
	a.write(0, 1, "0", "16M")
	ctx := testContext(t, 120*time.Second)
	q := a.qemu.Monitor()
	x := prepare(t, a, b)
	c := x.compare()
	c.Conn.Close()
	done, err := a.layout.Start(ctx, q, Sync{Sock: x.sock(), Session: x.session, Compare: c})
	if err != nil || done.Whole == nil || done.Changed || done.Compared {
		t.Errorf("%+v, %v", done, err)
	}
	ns, err := nodes(ctx, q)
	if _, there := ns[nodeMarks(0)]; there || err != nil {
		t.Errorf("left behind: %v, %v", ns, err)
	}
	x.cut()
	must.OK(t, a.layout.Leave(ctx, q))
	b.end()

	sock := filepath.Join(a.qemu.RunDir(), "snapshot")
	must.OK(t, a.layout.MakeKept(ctx))
	must.OK(t, a.layout.PrepareSnapshot(ctx, q))
	must.OK(t, a.layout.TakeSnapshot(ctx, q))
	if _, err := a.layout.OfferSnapshot(ctx, q, sock); err != nil {
		t.Fatal(err)
	}
	a.write(0, 2, "1M", "64k")
	x = prepare(t, a, b)
	if changed, n := x.copyDisks(); !changed || n > 1<<20 {
		t.Errorf("during a backup: %d bytes, changes only %v", n, changed)
	}
	if _, err := os.Stat(sock); err != nil {
		t.Errorf("the backup's server is gone: %v", err)
	}
	x.cut()
	must.OK(t, a.layout.Leave(ctx, q))
	must.OK(t, a.layout.DropSnapshot(ctx, q))
}
