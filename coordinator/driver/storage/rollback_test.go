package storage

import (
	"path/filepath"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/site/hostapi"
	"colod/internal/test/must"
)

// TestAnnouncedRestartIsAccepted: the announcement names no snapshot, and is no error all the same.
func TestAnnouncedRestartIsAccepted(t *testing.T) {
	_, err := askHost(t, savedHost(t, "a"), savedHost(t, "b"), savedRequest{Op: "restart"})
	must.OK(t, err)
}

// TestNoRollbackOnADrainedHost: the host would not start the VM again.
func TestNoRollbackOnADrainedHost(t *testing.T) {
	r := &Requests{Disks: &Disks{Host: "a", StateDir: t.TempDir()}}
	r.Where = func() (pair.State, pair.Role, string) { return pair.Unprotected, pair.Primary, "" }
	must.OK(t, statedir.WriteDrain(r.StateDir, hostapi.DrainState{Drained: true}))
	if _, err := r.replaceDisks(t.Context(), nil, nil); err == nil || !strings.Contains(err.Error(), "keeps its disks: host a is drained") {
		t.Error(err)
	}
}

// TestNoRollbackWithoutTheKernel: the running VM needs the file no more, but its next start does.
func TestNoRollbackWithoutTheKernel(t *testing.T) {
	p := &config.Pair{VM: config.VM{Kernel: filepath.Join(t.TempDir(), "deleted")}}
	r := &Requests{Disks: &Disks{VMConfig: p, StateDir: t.TempDir(), QEMU: func() *platform.Running { return &platform.Running{} }}}
	r.Where = func() (pair.State, pair.Role, string) { return pair.Unprotected, pair.Primary, "" }
	if _, err := r.replaceDisks(t.Context(), nil, nil); err == nil || !strings.Contains(err.Error(), "keeps its disks: it would not start again: vm.kernel") {
		t.Error(err)
	}
}
