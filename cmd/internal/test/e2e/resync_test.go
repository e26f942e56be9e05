package e2e

import (
	"crypto/rand"
	"errors"
	"os"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/internal/test/must"
)

// TestResync loses QEMUs and hosts while the VM writes all over a disk without syncing. Protection
// must come back without reading the disk's data, and a full comparison must then find no
// difference. Further cases add a database's scattered writes, of which no confirmed one may be
// lost.
func TestResync(t *testing.T) {
	besideEarly(t)
	const data = 192 << 20
	l := up(t, "resync", lab.Options{
		Disk: "32M", MoreDisks: []lab.Disk{{Size: "256M", Kind: "replicated"}, scatteredDisk}, FileSystems: []string{"ext4", "xfs"}, Timeout: 2 * time.Second,
	})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.Logs(80))
		}
	})
	content := make([]byte, data)
	rand.Read(content)
	for _, host := range l.Hosts() { // faster than an emulated VM
		writeImage(t, l.MoreImage(host, 0), 0, content)
	}
	// The VM changes the pages of a file while its kernel writes them out, and never writes them
	// again.
	inVM(t, l, `cd $(awk '/vda/{print $2}' /proc/mounts); yes A | head -c 2097152 > /tmp/A; yes B | head -c 2097152 > /tmp/B
		for n in 1 2 3; do cp /tmp/A busy$n
			(while ! [ -e /tmp/stop$n ]; do for f in A B; do dd if=/tmp/$f of=busy$n bs=64k conv=notrunc; done; done 2> /dev/null) &
			sleep 0.3; sync; touch /tmp/stop$n; wait
		done; rm busy*; sync`)
	wantEqualImages(t, l)

	powerCut := func(hosts ...string) {
		cutPower(t, l, nil, hosts...)
		if len(hosts) == 1 {
			time.Sleep(3 * time.Second) // until the other host has noticed
		}
		fault(t, l, lab.Heal, "")
	}
	type amount int
	const (
		changes amount = iota
		all
		either // both hosts claim the VM, and the loser has written its images without a record
	)
	cases := []struct {
		name  string
		reads amount
		lose  func(primary, secondary string)
	}{
		{"switchover", changes, func(p, _ string) {
			if out, errs, err := colod(t, "migrate", "guest", "--socket", l.Socket(p)); err != nil {
				t.Fatalf("switchover: %v: %s%s", err, out, errs)
			}
		}},
		{"primary's power", changes, func(p, _ string) { powerCut(p) }},
		{"power of both", changes, func(p, s string) {
			writeImage(t, l.MoreImage(s, 0), 0, nil) // so that the two lose different writes
			powerCut(p, s)
		}},
		{"image changed while its host is off", all, func(p, _ string) {
			fault(t, l, lab.CutPower, p)
			writeImage(t, l.MoreImage(p, 0), 101<<20+12345, []byte("damage"))
			time.Sleep(3 * time.Second)
			fault(t, l, lab.Heal, "")
		}},
		{"secondary's power", changes, func(_, s string) { powerCut(s) }},
		{"primary's colod", either, func(p, _ string) { fault(t, l, lab.KillColod, p) }},
		{"primary's VM", changes, func(p, _ string) { fault(t, l, lab.KillQEMU, p) }},
	}
	// Every second pass has the scattered writes. A short run ends after its first three cases.
	s := newScatterer(t, l, "vdc")
	for i := range rounds(len(cases)+3, 10*len(cases)) {
		c, before := cases[i%len(cases)], status(t, l)
		scattered := i/len(cases)%2 == 1
		must.OK(t, l.AwaitVM(t.Context()))
		// The VM writes to 37 places that no sample covers, until it boots again.
		inVM(t, l, `if ! [ -e /tmp/count ]; then
				(n=0; while dd if=/dev/urandom of=/dev/vdb bs=4k count=1 seek=$((n % 37 * 1024 + 300)) oflag=direct; do
					n=$((n + 1)); echo $n > /tmp/count; done; touch /tmp/failed) < /dev/null > /dev/null 2> /tmp/dd &
			fi
			: > /tmp/count; until [ -s /tmp/count ] || [ -e /tmp/failed ]; do sleep 0.1; done
			! [ -e /tmp/failed ] || { tail -n 3 /tmp/dd >&2; false; }`)
		if scattered {
			c.name += " under scattered writes"
			if c.reads == changes { // the log's extents may cover the data of the other disk too
				c.reads = either
			}
			s.startAndSpread(t)
		}
		c.lose(before.Speaker, other(before.Speaker))
		s.stop()
		now := awaitRoles(t, l, "", "")
		for limit := time.Now().Add(time.Minute); now.Generation == before.Generation && time.Now().Before(limit); time.Sleep(100 * time.Millisecond) {
			now = awaitRoles(t, l, "", "")
		}
		copied := now.Disks.Copied
		if now.Generation == before.Generation || copied == nil || c.reads != either && (c.reads == all) != (copied.Read > data/2) {
			t.Errorf("%s: the disks were copied like this: %+v\n%s", c.name, copied, l.Logs(25))
		}
		t.Logf("%s: the guest runs on %s: %+v", c.name, now.Speaker, copied)
		if long && i == len(cases)-1 {
			for at := time.Now(); now.Disks.Verified == nil || now.Disks.Verified.Time.Before(at); now = status(t, l) {
				if time.Sleep(time.Second); time.Since(at) > 3*time.Minute {
					t.Fatal("no comparison follows in the background")
				}
			}
			t.Logf("in the background: %+v", now.Disks.Verified)
		}
		wantEqualImages(t, l)
		if scattered {
			must.OK(t, l.AwaitVM(t.Context()))
			s.check(t)
		}
	}
}

// writeImage changes and syncs an image behind colod's back.
func writeImage(t *testing.T, path string, off int64, data []byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	must.OK(t, err)
	_, err = f.WriteAt(data, off)
	must.OK(t, errors.Join(err, f.Sync(), f.Close()))
}
