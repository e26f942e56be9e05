package qmp

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"colod/internal/test/conntest"
	"colod/internal/test/must"
	"colod/qmp/relay"
)

// readMemoryUse returns a line of /proc/PID/smaps_rollup, in MiB.
func readMemoryUse(t *testing.T, v *QEMU, name string) int {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", v.PID()))
	must.OK(t, err)
	_, line, _ := bytes.Cut(text, []byte("\n"+name+":"))
	var kib int
	_, err = fmt.Sscan(string(line), &kib)
	must.OK(t, err)
	return kib >> 10
}

// TestRealUntouchedMemory: a VM of 2 GiB that uses 60 MiB makes no more than that resident on the
// secondary, whose memory is equal all the same. The part of the checkpoint cache that is in use
// ends up in huge pages.
func TestRealUntouchedMemory(t *testing.T) {
	ctx := testContext(t, 5*time.Minute)
	const used = 60 << 20
	a, b := testConfig(t, "p"), testConfig(t, "s")
	a.Args = []string{"-drive", "if=floppy,format=raw,readonly=on,file=" + busyGuest(t, used, 1)}
	a.Memory, b.Memory, b.Args = 2<<30, 2<<30, a.Args
	p, s := launch(t, a, false), launch(t, b, true)
	for peek(t, p, used-pageSize) == 0 { // the firmware comes first
		time.Sleep(50 * time.Millisecond)
	}
	primary, err := p.RAM(ctx)
	must.OK(t, err)
	defer primary.Close()
	secondary, err := s.RAM(ctx)
	must.OK(t, err)
	defer secondary.Close()

	near, far := conntest.Loopback(t)
	in, out := filepath.Join(s.RunDir(), "in.sock"), filepath.Join(p.RunDir(), "out.sock")
	must.OK(t, s.PrepareSecondary(ctx, in))
	rs, err := relay.NewSecondary(ctx, far, in, relay.Options{CopyMemory: secondary})
	must.OK(t, err)
	defer rs.Cut()
	rp, err := relay.NewPrimary(out, func(context.Context) (net.Conn, error) { return near, nil }, relay.Options{})
	must.OK(t, err)
	defer rp.Cut()
	_, err = p.StartColo(ctx, out)
	must.OK(t, err)
	_, err = p.Checkpoint(ctx)
	must.OK(t, err)
	if resident, left := readMemoryUse(t, s, "Rss"), rs.Stats().Untouched>>20; resident > 400 || left < 1900 {
		t.Errorf("the secondary has %d MiB resident, and %d MiB were left out of the copy", resident, left)
	}

	// The VM writes only from 2 MiB to 60 MiB. The firmware has left its tables at the memory's
	// end.
	here, there := make([]byte, 1<<20), make([]byte, 1<<20)
	for at := int64(used); at < primary.Size(); at += 1 << 20 {
		must.OK(t, primary.Gather(here, []int64{at}))
		must.OK(t, secondary.Gather(there, []int64{at}))
		if !bytes.Equal(here, there) {
			t.Fatalf("the memories differ at %d MiB", at>>20)
		}
	}

	// The copy and the comparison take minutes on a busy host, so this step has its own time.
	ctx, began := testContext(t, 2*time.Minute), time.Now()
	collapsing, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() { ended <- secondary.CollapseCache(collapsing, func() bool { return false }) }()
	for readHugeCache(t, s, secondary) < 56 {
		select {
		case err := <-ended:
			mappings, _ := readMappings(s.PID())
			t.Fatalf("%d MiB of the cache are in huge pages after %s: %v; it was looked for in %v", readHugeCache(t, s, secondary),
				time.Since(began).Round(time.Second), err, secondary.findCaches(mappings))
		case <-time.After(100 * time.Millisecond):
		}
	}
	stop()
	must.OK(t, <-ended)
	if huge := readHugeCache(t, s, secondary); huge > 100 {
		t.Errorf("%d MiB of the cache are in huge pages, although the guest uses 60", huge)
	}
	rs.Cut()
	_, err = s.LostHeartbeat(ctx)
	must.OK(t, err)
}

// readHugeCache returns how many MiB of a secondary's checkpoint cache are in huge pages.
func readHugeCache(t *testing.T, v *QEMU, ram *RAM) int {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps", v.PID()))
	must.OK(t, err)
	isCache := false
	for line := range bytes.Lines(text) {
		var start, end int64
		var kib int
		if n, _ := fmt.Sscanf(string(line), "%x-%x", &start, &end); n == 2 {
			isCache = end-start >= ram.size && (ram.at < start || ram.at >= end)
		} else if n, _ := fmt.Sscanf(string(line), "AnonHugePages: %d", &kib); n == 1 && isCache {
			return kib >> 10
		}
	}
	t.Fatal("the secondary has no checkpoint cache")
	return 0
}
