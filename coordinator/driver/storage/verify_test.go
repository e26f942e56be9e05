package storage

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/internal/test/must"
	"colod/qmp/disk"
)

// TestFindings: damage that was found is known after a restart of colod, also on the host that has
// it, until the disks were copied again.
func TestFindings(t *testing.T) {
	l := &disk.Layout{Dir: t.TempDir(), Disks: []disk.Disk{{Path: "/i/a", Format: disk.Raw, Kind: disk.Replicated, Size: 1 << 30}}}
	colod := func() *Disks {
		k := newTestPair().disks(t, l)
		k.Restore()
		return k
	}
	v := &api.DisksVerified{Time: time.Now(), Primary: "a", Secondary: "b", Differs: 128 << 10, Parts: []api.DiskPart{{Disk: 1, Offset: 64 << 10, Length: 128 << 10}}}
	k := colod()
	k.learn(func(f *findings) { f.Last = v; f.damaged(v.Secondary, describeDifferences(v)) })

	k = colod()
	const want = "the disks differ: 128 KiB differ between hosts a and b (disk 1 bytes 65536 to 196607). colod cannot tell which"
	if st := k.Status(); st == nil || !strings.HasPrefix(st.Damaged, want) || st.Verified == nil || st.Verified.Differs != v.Differs {
		t.Errorf("after a restart: %+v", st)
	}
	if former, _ := k.Keeps("b"); !former {
		t.Error("the images of b may be the good ones, and would be overwritten without anybody's choice")
	}
	if _, held := k.Keeps("c"); held {
		t.Error("the repair is not that of the damaged host alone")
	}
	k.copiedWhole("b")
	k = colod()
	if st := k.Status(); st == nil || st.Damaged != "" || st.Verified == nil {
		t.Errorf("after a copy: %+v", st)
	}
}

// TestFindingsUnreadable: the disks here may be damaged, and those of the other host may be the
// only good ones. They are kept, until an operator knows better, or a copy with them kept is whole.
func TestFindingsUnreadable(t *testing.T) {
	l := &disk.Layout{Dir: t.TempDir(), Disks: []disk.Disk{{Path: "/i/a", Format: disk.Raw, Kind: disk.Replicated, Size: 1 << 30}}}
	k := newTestPair().disks(t, l)
	k.learn(func(f *findings) { f.damaged("a", "64 KiB differ") })
	if err := os.Truncate(k.findingsPath(), 30); err != nil {
		t.Fatal(err)
	}
	for range 2 { // also after another restart
		k = newTestPair().disks(t, l)
		k.Restore()
		if former, _ := k.Keeps("b"); !former || k.givenBy(&disk.Offer{Given: "s"}) != "" {
			t.Error("the disks of the other node would be overwritten")
		}
		if st := k.Status(); st == nil || !strings.Contains(st.Damaged, "not known whether") || !strings.Contains(st.Damaged, k.findingsPath()) {
			t.Errorf("status %+v", st)
		}
		k.learn(func(f *findings) { f.Last = &api.DisksVerified{} })
	}
	k.copiedWhole("b")
	if former, _ := k.Keeps("b"); former || k.Status().Damaged != "" {
		t.Error("it is still not known after a copy")
	}
}

// TestVerifyRefuses: disks are compared only where both images take every write.
func TestVerifyRefuses(t *testing.T) {
	for _, c := range []struct {
		state pair.State
		role  pair.Role
		want  string
	}{
		{pair.Ready, pair.NoRole, "does not run on host"}, {pair.Protected, pair.Secondary, "does not run on host"},
		{pair.Unprotected, pair.Primary, "while the VM is protected"}, {pair.Syncing, pair.Primary, "while the VM is protected"},
	} {
		p := newTestPair()
		p.qemu = new(platform.Running)
		r := &Requests{Disks: p.disks(t, &disk.Layout{Disks: []disk.Disk{{Kind: disk.Replicated}}})}
		r.Where = func() (pair.State, pair.Role, string) { return c.state, c.role, "" }
		if _, err := r.Verify(t.Context(), api.VerifyRequest{}, nil); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v %v: %v", c.state, c.role, err)
		}
	}
}

func TestDue(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	compared := func(ago time.Duration) *api.DisksVerified { return &api.DisksVerified{Time: now.Add(-ago)} }
	for name, c := range map[string]struct {
		known findings
		every time.Duration
		want  bool
	}{
		"never compared":     {findings{}, 0, true},
		"within the week":    {findings{Last: compared(6 * day)}, 0, false},
		"a week ago":         {findings{Last: compared(7 * day)}, 0, true},
		"copied since":       {findings{Last: compared(9 * day), Copied: now.Add(-day)}, 0, false},
		"copied a week ago":  {findings{Copied: now.Add(-7 * day)}, 0, true},
		"only changes since": {findings{Last: compared(day), Owed: true}, 0, true},
		"daily":              {findings{Last: compared(25 * time.Hour)}, day, true},
		"monthly":            {findings{Last: compared(9 * day)}, 30 * day, false},
		"clock set back":     {findings{Last: compared(-8 * day)}, 0, true},
	} {
		if got := c.known.isVerifyDue(config.Verify{Every: config.Duration(c.every)}, now); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// A VM without any setting, and without a comparison so far, gets a regular comparison of its
// disks. That comparison waits while this host compares another VM's disks as the secondary's host.
func TestComparisonNeedsNoSetting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Requests{Disks: savedHost(t, "a")}
		r.Where = func() (pair.State, pair.Role, string) { return pair.Protected, pair.Primary, "" }
		var begun atomic.Bool
		r.QEMU = func() *platform.Running { begun.Store(true); return nil }
		answering.Add(1)
		go r.keepVerified()
		if time.Sleep(3 * dueEvery / 2); begun.Load() {
			t.Error("two comparisons run on one host")
		}
		answering.Add(-1)
		if time.Sleep(dueEvery); !begun.Load() {
			t.Error("no comparison begins")
		}
	})
}

// TestSecondaryAnswersOneRegularComparison: two primaries have their secondaries on one host.
func TestSecondaryAnswersOneRegularComparison(t *testing.T) {
	reserve := func(name string) (func(), error) {
		s, end := newSession(name, "b")
		t.Cleanup(end)
		s.Dial = func(context.Context) (net.Conn, error) {
			own, other := net.Pipe()
			go func() { _ = new(Disks).Serve(t.Context(), other, s) }()
			return own, nil
		}
		return s.reserveOtherHost(t.Context())
	}
	free, err := reserve("first")
	must.OK(t, err)
	if _, err := reserve("second"); !errors.Is(err, errVerifying) || takeVerifySlot() {
		t.Fatalf("a second comparison may begin: %v", err)
	}
	free()
	must.Come(t, "the slot is free", takeVerifySlot)
	<-verifySlot
}
