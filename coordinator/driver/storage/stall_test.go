package storage

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"colod/internal/test/must"
	"colod/qmp/disk"
)

// TestStall: QEMU is blocked for a minute. A disk is given by the time at which its stall ends, and
// the time that each probe takes.
func TestStall(t *testing.T) {
	const s, ms, never = time.Second, time.Millisecond, time.Hour
	type disks struct {
		until, takes time.Duration
		err          error
	}
	hung := disks{until: never}
	for name, c := range map[string]struct {
		own, other disks
		hungAt     time.Duration // 0: no takeover
		isShared   bool          // after 10 s
	}{
		"only the disk here hangs":        {hung, disks{takes: 20 * ms}, mostBlocked, false},
		"and the other one is slow":       {hung, disks{takes: 1500 * ms}, mostBlocked, true},
		"and the other one fails":         {hung, disks{err: errors.New("full")}, 0, false},
		"late once, and then flushing":    {hung, disks{until: 2500 * ms, err: errOnlyFlushed}, 0, false},
		"late once, and then failing":     {hung, disks{until: 2500 * ms, err: errors.New("EIO")}, 0, true},
		"both hang":                       {hung, hung, 0, true},
		"both stall, and recover in turn": {disks{until: 31500 * ms}, disks{until: 29900 * ms}, 0, true},
		"only the other one recovers":     {hung, disks{until: 29900 * ms}, 32 * s, true},
		"the disk here is slow":           {disks{takes: 3500 * ms}, disks{}, 0, false},
		"QEMU waits for something else":   {disks{}, disks{}, 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			probe := func(d disks) func() error {
				return func() error {
					time.Sleep(max(d.until-time.Since(began), 0) + d.takes)
					return d.err
				}
			}
			var st stall
			var hungAt time.Duration
			for blocked := s; blocked <= time.Minute; blocked += s {
				time.Sleep(s)
				if st.check(blocked, probe(c.own), probe(c.other)) && hungAt == 0 {
					hungAt = blocked
				}
				if synctest.Wait(); blocked == 10*s && st.isShared.Load() != c.isShared {
					t.Errorf("%s: isShared is %v", name, !c.isShared)
				}
			}
			if hungAt != c.hungAt {
				t.Errorf("%s: hung after %v, want %v", name, hungAt, c.hungAt)
			}
			if st.check(0, nil, nil) || st.isShared.Load() || st.check(mostBlocked, probe(c.own), probe(c.other)) {
				t.Errorf("%s: the next stall inherits the probes", name)
			}
			time.Sleep(2 * never)
		})
	}
}

// TestProbeFiles: a probe works on any image, and leaves nothing behind.
func TestProbeFiles(t *testing.T) {
	dir := t.TempDir()
	image := filepath.Join(dir, "disk.raw")
	if probeImage(image) == nil {
		t.Error("an absent image responds")
	}
	f, err := os.Create(image)
	must.OK(t, err)
	defer f.Close()
	must.OK(t, f.Truncate(1<<20))
	must.OK(t, probeImage(image))
	_, err = f.WriteAt(make([]byte, 512), 1<<20) // the only data is a part of the last block
	must.OK(t, err)
	must.OK(t, probeImage(image))
	must.OK(t, probeDirectory(dir))
	if left, _ := os.ReadDir(dir); len(left) != 1 {
		t.Errorf("left are %v", left)
	}
}

// TestProbeOtherHost: only a host that has probed its disks counts as responding.
func TestProbeOtherHost(t *testing.T) {
	dir := t.TempDir()
	image := filepath.Join(dir, "disk.raw")
	k := &Disks{layout: &disk.Layout{Dir: dir, Disks: []disk.Disk{{Path: image}}}}
	s, end := newSession("s", "b")
	defer end()
	probe := func(serve func(net.Conn)) error {
		s.Dial = func(context.Context) (net.Conn, error) {
			own, other := net.Pipe()
			go serve(other)
			return own, nil
		}
		return s.probeOtherHost()
	}
	serve := func(conn net.Conn) { _ = k.Serve(t.Context(), conn, s) }
	if err := probe(serve); err == nil || !strings.Contains(err.Error(), image) {
		t.Errorf("without the image: %v", err)
	}
	must.OK(t, os.WriteFile(image, make([]byte, 8192), 0o600))
	must.OK(t, probe(serve))
	err := probe(func(conn net.Conn) {
		defer conn.Close()
		_, _ = bufio.NewReader(conn).ReadString('\n')
		_, _ = io.WriteString(conn, `{"done":true}`)
	})
	if !errors.Is(err, errOnlyFlushed) {
		t.Errorf("after a mere flush: %v", err)
	}
}
