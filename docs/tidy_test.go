package docs

import (
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// A mount and an etcd outlive a test that is killed, unless its package has a process that clears
// up.
func TestKilledTestsAreTidied(t *testing.T) {
	findPackages := func(pattern string) (dirs []string) {
		out, err := exec.Command("grep", "-rlE", "--include=*_test.go", pattern, "..").Output()
		must.OK(t, err)
		for file := range strings.Lines(string(out)) {
			dirs = append(dirs, path.Dir(file))
		}
		slices.Sort(dirs)
		return slices.Compact(dirs)
	}
	tidied := findPackages(`qmptest\.Tidy\(|unix\.MS_PRIVATE`) // private mounts end with their process
	for _, dir := range findPackages(`unix\.Mount\(.*"tmpfs"|"-o", +"loop"|"colod/deploy/lab/(etcd)"`) {
		if !slices.Contains(tidied, dir) {
			t.Errorf("the tests of %s mount a file system or start etcd: call qmptest.Tidy in their TestMain", dir)
		}
	}
}
