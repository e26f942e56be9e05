package e2e

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/internal/test/must"
)

// TestChangeAVM follows "Change a VM" in docs/operations.md, from the secondary's host: a VM
// without disks gets one, more memory and a larger disk, survives a takeover, and is deleted with
// its images.
func TestChangeAVM(t *testing.T) {
	beside(t)
	l := up(t, "change", lab.Options{Timeout: 2 * time.Second})
	name := status(t, l).Pair
	first := awaitVMProtected(t, l, lab.HostA, name, 0)
	listSizes := func() (sizes []int64) {
		var images []string
		for _, host := range l.Hosts() {
			found, err := filepath.Glob(filepath.Join(l.StateDir(host), "images", "*"))
			must.OK(t, err)
			images = append(images, found...)
		}
		for _, image := range images {
			var info struct {
				Size int64 `json:"virtual-size"`
			}
			out, err := exec.CommandContext(t.Context(), "qemu-img", "info", "-U", "--output=json", image).Output()
			must.OK(t, err)
			must.OK(t, json.Unmarshal(out, &info))
			sizes = append(sizes, info.Size>>20)
		}
		return sizes
	}

	must.OK(t, l.Operate(t.Context(), lab.HostB, "set", name, "memory=288M"))
	if st := awaitVMProtected(t, l, lab.HostA, name, 0); st.Generation != first.Generation || !slices.Equal(st.Pending, []string{"vm.memory=288M"}) {
		t.Errorf("with a pending setting: generation %d after %d, pending %v", st.Generation, first.Generation, st.Pending)
	}
	must.OK(t, l.Operate(t.Context(), lab.HostB, "disk", "add", name, "16M", "--restart"))
	second := awaitVMProtected(t, l, lab.HostA, name, first.Generation)
	if sizes := listSizes(); len(second.Pending) > 0 || !slices.Equal(sizes, []int64{16, 16}) {
		t.Fatalf("after the restart: pending %v, images of %v MiB", second.Pending, sizes)
	}

	must.OK(t, l.AwaitVM(t.Context()))
	s := begin(t, l, working, ordinary()...)
	must.OK(t, l.Operate(t.Context(), lab.HostB, "disk", "resize", name, "48M"))
	third := awaitVMProtected(t, l, lab.HostA, name, second.Generation)
	if sizes := listSizes(); third.VM.PID != second.VM.PID || !slices.Equal(sizes, []int64{48, 48}) {
		t.Errorf("after the enlargement: another QEMU, or images of %v MiB", sizes)
	}
	fault(t, l, lab.KillQEMU, lab.HostA)
	awaitVMProtected(t, l, lab.HostB, name, third.Generation)
	finished(t, s)

	must.OK(t, l.Operate(t.Context(), lab.HostA, "delete", name, "--disks", "--yes"))
	if sizes := listSizes(); len(sizes) > 0 {
		t.Errorf("images are left: %v MiB", sizes)
	}
}
