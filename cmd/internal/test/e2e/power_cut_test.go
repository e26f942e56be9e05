package e2e

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/image"
	"colod/internal/test/must"
	"colod/qmp/disk"
)

// TestPowerCuts cuts the power of hosts with ext4 and XFS, so that they lose what they had not
// synced. Redis writes to the first disk. In the random rounds, a database's scattered writes go to
// the second, and direct writes with rare syncs to the third.
func TestPowerCuts(t *testing.T) {
	besideEarly(t)
	timeout := max(500*time.Millisecond, heartbeatTimeout)
	l := up(t, "cuts", lab.Options{Disk: "32M", MoreDisks: []lab.Disk{scatteredDisk, directDisk}, FileSystems: []string{"ext4", "xfs"}, Timeout: timeout})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.Logs(80))
		}
	})
	w := startWriter(t, l)
	_ = t.Run("images", func(t *testing.T) { spoilImages(t, l, w) }) && t.Run("random", func(t *testing.T) { cutAtRandom(t, l, w, timeout) }) &&
		(!long || t.Run("host set back", func(t *testing.T) { setHostBack(t, l, w) })) &&
		t.Run("resize", func(t *testing.T) { cutWhileResizing(t, l, w) })
}

// TestPowerCutsAndLeases: after two power cuts, the leases show that only the VM has written the
// images. So nobody is asked, and no image is kept.
func TestPowerCutsAndLeases(t *testing.T) {
	besideEarly(t)
	l := up(t, "leases", lab.Options{Disk: "32M", FileSystems: []string{"ext4", "xfs"}, Timeout: max(500*time.Millisecond, heartbeatTimeout)})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.Logs(80))
		}
	})
	w := startWriter(t, l)
	note := func(host, name string) string { return filepath.Join(l.StateDir(host), "disks", "guest", name) }
	awaitRenewal := func(host, name string) {
		for was, end := readFile(note(host, name)), time.Now().Add(time.Minute); readFile(note(host, name)) == was; {
			if time.Sleep(100 * time.Microsecond); time.Now().After(end) {
				t.Errorf("host %s does not renew %s", host, name)
				return
			}
		}
	}
	tenSeconds := func() { time.Sleep(10 * time.Second) }
	for _, c := range []struct {
		name    string
		cut     func(primary, secondary string)
		mayKeep bool
	}{
		{"the secondary ten seconds later", func(p, s string) { cutPower(t, l, tenSeconds, p, s) }, false},
		{"the primary ten seconds later, in a renewal", func(p, s string) {
			cutPower(t, l, func() { tenSeconds(); awaitRenewal(p, "lease.json") }, s, p)
		}, false},
		{"both in a renewal", func(p, s string) { awaitRenewal(p, "trail.json"); cutPower(t, l, nil, p, s) }, false},
		{"both, with disks that tear a sector", func(p, s string) {
			cutPower(t, l, nil, p, s)
			for _, host := range []string{p, s} {
				torn := []byte(readFile(note(host, "trail.json")))
				clear(torn[len(torn)-100:])
				must.OK(t, os.WriteFile(note(host, "trail.json"), torn, 0o600))
			}
		}, true},
	} {
		st := awaitRoles(t, l, "", "")
		must.OK(t, w.await(t, 3*time.Minute))
		c.cut(st.Speaker, st.Standby)
		w.reconnect(false)
		fault(t, l, lab.Heal, "")
		must.OK(t, w.await(t, 3*time.Minute))
		awaitRoles(t, l, "", "")
		for _, host := range l.Hosts() {
			if kept, _ := filepath.Glob(l.DiskImage(host) + ".undamaged*"); kept != nil && !c.mayKeep {
				t.Fatalf("%s: %v is kept", c.name, kept)
			}
		}
		t.Logf("%s: %d writes are there", c.name, w.confirmed.Load())
	}
}

// spoilImages changes the primary's image while both hosts are off. The other image is never lost.
func spoilImages(t *testing.T, l *lab.Lab, w *writer) {
	older := "" // taken while the hosts are off: a copy of an image in use is torn
	overwrite := func(at int64, data string) func(string) error {
		return func(path string) error {
			f, err := os.OpenFile(path, os.O_WRONLY, 0)
			if err != nil {
				return err
			}
			_, err = f.WriteAt([]byte(data), at)
			return errors.Join(err, f.Close())
		}
	}
	cases := []struct {
		name  string
		spoil func(path string) error
		empty bool // nothing is left of the image
	}{
		{"emptied", func(p string) error { return os.Truncate(p, 0) }, true},
		{"changed in part", overwrite(31<<20, "damage"), false},
		{"shortened", func(p string) error { return os.Truncate(p, 16<<20) }, false},
		{"missing", os.Remove, true},
		{"an older copy", func(p string) error { return overwrite(0, older)(p) }, false},
	}
	for _, c := range cases[:rounds(2, len(cases))] {
		st := awaitRoles(t, l, "", "")
		must.OK(t, w.await(t, 3*time.Minute))
		cutPower(t, l, nil, st.Speaker, st.Standby)
		older = cmp.Or(older, readFile(l.DiskImage(st.Standby)))
		must.OK(t, c.spoil(l.DiskImage(st.Speaker)))
		spoiled := readFile(l.DiskImage(st.Speaker))
		w.reconnect(false)
		fault(t, l, lab.Heal, "")
		awaitRoles(t, l, st.Standby, st.Speaker) // the other host has the better image
		if !c.empty {
			wantKept(t, l, c.name, st.Speaker, spoiled)
		}
		must.OK(t, w.await(t, 3*time.Minute))
	}
}

func wantKept(t *testing.T, l *lab.Lab, what, host, content string) {
	t.Helper()
	kept, _ := filepath.Glob(l.DiskImage(host) + ".undamaged*")
	if !slices.ContainsFunc(kept, func(path string) bool { return readFile(path) == content }) {
		t.Fatalf("%s: the image of node %s is not among %v", what, host, kept)
	}
}

// setHostBack gives the primary's host an older state of its whole file system, in which colod's
// notes fit the image. The record shows that they are old, so the other host starts the VM.
func setHostBack(t *testing.T, l *lab.Lab, w *writer) {
	st, older := awaitRoles(t, l, "", ""), filepath.Join(t.TempDir(), "volume")
	for _, back := range []bool{false, true} {
		must.OK(t, w.await(t, 3*time.Minute))
		cutPower(t, l, nil, st.Speaker, st.Standby)
		must.OK(t, l.CopyStorage(t.Context(), st.Speaker, older, back))
		w.reconnect(false)
		fault(t, l, lab.Heal, "")
		if back {
			awaitRoles(t, l, st.Standby, st.Speaker)
		} else {
			awaitRoles(t, l, st.Speaker, st.Standby)
		}
	}
	must.OK(t, w.await(t, 3*time.Minute))
}

// cutAtRandom cuts the power of one host or of both. Some rounds begin while the VM still
// recovers from the round before.
func cutAtRandom(t *testing.T, l *lab.Lab, w *writer, timeout time.Duration) {
	random := rand.New(rand.NewPCG(seed, 49))
	within := func(d time.Duration) time.Duration { return time.Duration(random.Int64N(int64(d))) }
	kinds := []string{"primary, then in the takeover", "primary", "primary, then secondary", "secondary", "secondary, then primary", "primary", "both"}
	counts, persons, checked := map[string]int{}, 0, 0
	n, first := rounds(2, 200), w.confirmed.Load()
	heal := func() {
		_, err := l.Fault(t.Context(), lab.Heal, "")
		must.OK(t, err)
	}
	s, direct := newScatterer(t, l, "vdb"), newDirectWriter(t, l, "vdc")
	var early uint64 // writes that were confirmed before the other host had them
	for i := range n {
		began := time.Now()
		kind := kinds[i%len(kinds)]
		if i%len(kinds) == 0 || random.IntN(3) > 0 {
			awaitRoles(t, l, "", "")
			wantEqualImages(t, l)
			direct.start()
			s.startAndSpread(t)
		} else {
			direct.start()
			s.start()
		}
		time.Sleep(within(time.Second))
		st := status(t, l)
		primary, secondary := st.Speaker, other(st.Speaker)
		if st.Disks != nil {
			early += st.Disks.EarlyWrites
		}
		// From 10 ms to 3 s after the loss is noticed, and most often early.
		apart := func() {
			time.Sleep(timeout + time.Duration(float64(10*time.Millisecond)*math.Pow(300, random.Float64())))
		}
		switch kind {
		case "primary":
			cutPower(t, l, nil, primary)
		case "secondary":
			cutPower(t, l, nil, secondary)
		case "both":
			cutPower(t, l, nil, primary, secondary)
		case "primary, then secondary":
			cutPower(t, l, apart, primary, secondary)
		case "secondary, then primary":
			cutPower(t, l, apart, secondary, primary)
		default: // chance alone would rarely hit a commit
			cutPower(t, l, func() {
				for end := time.Now().Add(4 * timeout); time.Now().Before(end); time.Sleep(time.Millisecond) {
					if g, _ := ledgerOf(l, secondary); g.Promoted {
						return
					}
				}
			}, primary, secondary)
		}
		var found []string
		both := kind != "primary" && kind != "secondary"
		if both {
			for _, host := range l.Hosts() {
				g, err := ledgerOf(l, host)
				must.OK(t, err)
				switch {
				case g.Promoted:
					counts["cuts during a commit"]++
					found = append(found, host+" was committing")
				case g.Copying != "" || g.Aside:
					counts["cuts during a copy"]++
					found = append(found, host+" was copied to")
				case readFile(l.DiskImage(host)) != "":
					checkedCopy(t, l.DiskImage(host))
					checked++
				}
			}
		}
		if both || kind == "primary" && st.State != "protected" {
			s.stop()
			direct.stop()
			w.reconnect(false)
		}
		counts[kind]++
		heal()
		if both && random.IntN(8) > 0 { // the power fails again, and the VM boots much faster while nobody copies it
			if host := awaitStart(t, l); host != "" {
				time.Sleep(within(500 * time.Millisecond))
				cutPower(t, l, nil, other(host))
				counts["secondary again, after the start"]++
			}
		}
		if err := w.await(t, 3*time.Minute); err != nil {
			persons++
			st := status(t, l)
			t.Errorf("round %d needs a person: %v; the pair is %s: %s\n%s", i, err, st.State, st.Reason, l.Logs(40))
			out, err := exec.CommandContext(t.Context(), program, "start", "guest", "--force", "--yes", "--socket", l.Socket(st.Speaker)).CombinedOutput()
			t.Logf("forced: %v: %s", err, out)
			must.OK(t, w.await(t, 3*time.Minute))
		}
		direct.stop()
		s.check(t)
		direct.check(t)
		heal()
		t.Logf("round %d: %s of a pair that was %s %v: %d writes are there, %.1f s", i, kind, st.State, found, w.confirmed.Load(), time.Since(began).Seconds())
	}
	awaitRoles(t, l, "", "")
	wantEqualImages(t, l)
	writes := w.confirmed.Load() - first
	t.Logf("%d rounds %v: %d confirmed writes and %d scattered ones, none lost; %d clean file systems; %d rounds needed a person", n, counts, writes, s.confirmed.Load(), checked, persons)
	t.Logf("%d direct writes were synced, none lost; %d writes were confirmed early", direct.confirmed.Load(), early)
	if early == 0 {
		t.Error("no write was confirmed early")
	}
	record(t, map[string]any{
		"rounds": n, "kinds": counts, "confirmed": writes, "scattered": s.confirmed.Load(), "direct": direct.confirmed.Load(), "early": early,
		"checked_images": checked, "needed_a_person": persons,
	})
}

// cutWhileResizing enlarges the disk by the manual's steps. Both hosts lose power after the second
// daemon's restart: before, while or after the images grow.
func cutWhileResizing(t *testing.T, l *lab.Lab, w *writer) {
	random := rand.New(rand.NewPCG(seed, 50))
	for i := range rounds(1, 12) {
		mib := 36 + 4*i
		st := awaitRoles(t, l, "", "")
		for _, host := range []string{st.Standby, st.Speaker} {
			was := awaitRoles(t, l, "", "")
			must.OK(t, l.ResizeDisks(host, fmt.Sprintf("%dM", mib)))
			fault(t, l, lab.RestartColod, host)
			awaitPrimary(t, l, was)
		}
		time.Sleep(time.Duration(random.Int64N(int64(1500 * time.Millisecond))))
		cutPower(t, l, nil, l.Hosts()...)
		var sizes []int
		for _, host := range l.Hosts() {
			sizes = append(sizes, len(readFile(l.DiskImage(host)))>>20)
		}
		w.reconnect(false)
		fault(t, l, lab.Heal, "")
		must.OK(t, w.await(t, 3*time.Minute))
		awaitRoles(t, l, "", "")
		if got, want := inVM(t, l, "cat /sys/block/vda/size"), fmt.Sprintln(mib<<11); got != want {
			t.Fatalf("round %d: the guest's disk has %q sectors, want %q", i, got, want)
		}
		t.Logf("round %d, to %d MiB: the images had %v MiB after the cut", i, mib, sizes)
	}
}

// awaitStart returns the host that has started the VM; "" if none does.
func awaitStart(t *testing.T, l *lab.Lab) string {
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if st, err := l.Status(t.Context()); err == nil && st.Node == st.Speaker && slices.Contains([]string{"solo", "syncing", "protected"}, st.State) {
			return st.Speaker
		}
	}
	return ""
}

func ledgerOf(l *lab.Lab, host string) (disk.Ledger, error) {
	return (&disk.Layout{Dir: filepath.Join(l.StateDir(host), "disks", "guest")}).Ledger()
}

// cutPower cuts the power of one host or two. The second cut waits for between, unless that is nil.
func cutPower(t *testing.T, l *lab.Lab, between func(), hosts ...string) {
	t.Helper()
	if between == nil && len(hosts) > 1 {
		stopDaemons(l, hosts)
	}
	errs := make([]error, len(hosts))
	var all sync.WaitGroup
	for i, host := range hosts {
		all.Go(func() {
			if i > 0 && between != nil {
				between()
			}
			_, errs[i] = l.Fault(t.Context(), lab.CutPower, host)
		})
	}
	all.Wait()
	must.OK(t, errors.Join(errs...))
}

// writer writes numbered values to a ring of keys in the VM's redis, which syncs each before it
// answers. On each new connection, the ring must hold an unbroken run of numbers that ends with the
// last confirmed one, or with the one that was under way.
type writer struct {
	confirmed atomic.Int64
	answers   atomic.Int64 // confirmations, also of numbers that were written again
	excused   atomic.Bool  // the next connection may find older data
	wrong     atomic.Pointer[error]
	conn      atomic.Pointer[net.Conn]
}

const (
	ringKeys     = 16
	valueLength  = 2048
	rewriteEvery = 200 // writes, after which redis replaces its file, so that blocks are reused
)

func startWriter(t *testing.T, l *lab.Lab) *writer {
	w := new(writer)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for ; ctx.Err() == nil && w.wrong.Load() == nil; time.Sleep(100 * time.Millisecond) {
			var c net.Conn
			if l.In(lab.Client, func() (err error) {
				c, err = net.DialTimeout("tcp", image.IPv4+":6379", 500*time.Millisecond)
				return err
			}) != nil {
				continue
			}
			w.conn.Store(&c)
			stop := context.AfterFunc(ctx, func() { c.Close() })
			_ = c.(*net.TCPConn).SetLinger(0) // nothing of it arrives after the next one has begun
			w.write(c)
			stop()
			c.Close()
		}
	})
	t.Cleanup(func() { cancel(); running.Wait() })
	return w
}

// write checks the ring, and writes until the connection fails.
func (w *writer) write(c net.Conn) {
	in := bufio.NewReader(c)
	send := func(format string, args ...any) (string, error) {
		_ = c.SetDeadline(time.Now().Add(30 * time.Second))
		if _, err := fmt.Fprintf(c, format+"\r\n", args...); err != nil {
			return "", err
		}
		line, err := in.ReadString('\n')
		if n, _ := strconv.Atoi(strings.TrimSpace(strings.TrimPrefix(line, "$"))); err == nil && line[0] == '$' && n > 0 {
			value := make([]byte, n+2)
			_, err = io.ReadFull(in, value)
			line = string(value)
		}
		return strings.TrimSpace(line), err
	}
	value := func(n int64) string { return strings.Repeat(fmt.Sprintf("%016d", n), valueLength/16) }
	var ring [ringKeys]string
	var last int64
	for i := range ring {
		got, err := send("GET ring:%d", i)
		if err != nil || strings.HasPrefix(got, "-") { // redis may be loading
			return
		}
		n, _ := strconv.ParseInt(got[:min(len(got), 16)], 10, 64)
		ring[i], last = got, max(last, n)
	}
	var wrong error
	if want := w.confirmed.Load(); !w.excused.Swap(false) && (last < want || last > want+1) {
		wrong = fmt.Errorf("write %d was confirmed, and the guest's last one is %d", want, last)
	}
	for n := max(last-ringKeys+1, 1); n <= last; n++ {
		if got := ring[n%ringKeys]; got != value(n) {
			wrong = fmt.Errorf("the disk is mixed: it has write %d, and %.40q in place of write %d", last, got, n)
		}
	}
	if wrong != nil {
		w.wrong.Store(&wrong)
		return
	}
	w.confirmed.Store(last) // redis shows nothing that it has not synced
	for n := last + 1; ; n++ {
		if got, err := send("SET ring:%d %s", n%ringKeys, value(n)); err != nil || got != "+OK" {
			return
		}
		w.confirmed.Store(n)
		w.answers.Add(1)
		if n%rewriteEvery == 0 {
			if _, err := send("BGREWRITEAOF"); err != nil {
				return
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// reconnect spares the writer the wait for a VM that has lost its connection.
func (w *writer) reconnect(excused bool) {
	w.excused.Store(excused)
	if c := w.conn.Load(); c != nil {
		(*c).Close()
	}
}

// await returns when further writes were confirmed, and ends the test if one was lost.
func (w *writer) await(t *testing.T, limit time.Duration) error {
	t.Helper()
	for want, end := w.answers.Load()+3, time.Now().Add(limit); w.answers.Load() < want; time.Sleep(20 * time.Millisecond) {
		if wrong := w.wrong.Load(); wrong != nil {
			t.Fatal(*wrong)
		}
		if time.Now().After(end) {
			return fmt.Errorf("no write was confirmed within %s", limit)
		}
	}
	return nil
}
