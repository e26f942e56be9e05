package coordinator

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"colod/coordinator/api"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/health/metrics"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestWitnessTakesNoWrites: a witness that can be read but not written is noticed while the VM is
// still protected. The status, the log and the metrics name the problem and its fix.
func TestWitnessTakesNoWrites(t *testing.T) {
	need.Root(t)
	t.Parallel()
	p := newTestPair(t)
	dir := filepath.Join(p.Dir, "arbiter")
	must.OK(t, os.Mkdir(dir, 0o700))
	must.OK(t, unix.Mount("none", dir, "tmpfs", 0, "size=1m"))
	t.Cleanup(func() {
		for _, n := range p.hosts {
			n.stop(t)
		}
		if err := unix.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	a := p.start("a")
	p.start("b")
	p.protected("a", "b")
	witness := func() (found api.SupervisedPart) {
		for _, part := range a.daemon.Status().Supervision {
			if part.Part == supervise.PartWitness {
				found = part
			}
		}
		return found
	}
	must.Come(t, "the arbiter is well", func() bool { return witness().State == "ok" })
	must.OK(t, unix.Mount("none", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	must.Come(t, "the arbiter is found to have failed", func() bool { return witness().State == "failed" })
	why := "the record directory " + dir + " is read-only: mount its file system writable"
	if got := witness().Reason; !strings.HasPrefix(got, why) {
		t.Errorf("%q, want %q", got, why)
	}
	if !strings.Contains(a.log.String(), why) {
		t.Errorf("the log does not say %q", why)
	}
	if got := a.daemon.sup.Sample().Witness; got == nil || *got != (metrics.Witness{Problem: witness().Reason}) {
		t.Errorf("metrics: %+v", got)
	}
	must.OK(t, unix.Mount("none", dir, "", unix.MS_REMOUNT, ""))
	must.Come(t, "the arbiter is well again", func() bool { return witness().State == "ok" })
	p.protected("a", "b")
}
