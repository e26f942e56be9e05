package stories

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"colod/internal/test/need"
	"colod/qmp/qmptest"
)

// scratch has the files of all sites.
var scratch string

var seed = uint64(readNumber("COLOD_SEED", int(time.Now().UnixNano()%1e9)))

func readNumber(variable string, otherwise int) int {
	if n, err := strconv.Atoi(os.Getenv(variable)); err == nil {
		return n
	}
	return otherwise
}

func TestMain(m *testing.M) {
	if dir := os.Getenv(hostVariable); dir != "" {
		fmt.Fprintln(os.Stderr, "colod has ended:", runHost(dir))
		return
	}
	defer qmptest.Tidy()()
	scratch = filepath.Join(os.TempDir(), "s") // colod takes a path below /dev for a device
	os.Setenv("TMPDIR", "/dev/shm")
	defer qmptest.Tidy()()
	memory := os.TempDir()
	os.Setenv("TMPDIR", filepath.Dir(scratch))
	// colod looks for qemu-img, and package imagetool takes its place.
	if err := errors.Join(os.Symlink(memory, scratch), os.Symlink("/bin/false", scratch+"/qemu-img")); err != nil {
		panic(err)
	}
	m.Run()
}

// lanes bounds the stories that are played at once. A story mostly waits for colod's timers.
var lanes = make(chan struct{}, readNumber("COLOD_LANES", need.Amount(4, 8)*runtime.NumCPU()))

// playAll plays each story as a subtest, and logs how they have ended.
func playAll(t *testing.T, all map[string]Story) {
	needHosts(t)
	var mu sync.Mutex
	var playing sync.WaitGroup
	ends := map[string]int{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		lanes <- struct{}{}
		playing.Go(func() {
			defer func() { <-lanes }()
			t.Run(name, func(t *testing.T) {
				s, end := all[name], ""
				t.Cleanup(func() {
					if t.Failed() {
						end = strings.TrimSpace("FAILED " + strings.Join(s.Themes, "+"))
						t.Logf("to play it again, with the hosts' logs:\n%s", s.FormatCommand("TestStories ./cmd/internal/test/stories"))
					}
					mu.Lock()
					defer mu.Unlock()
					ends[end]++
				})
				if end = Play(t, newSiteWith(t, strings.HasPrefix(s.Steps, onDevices)), s); end != endProtected && !t.Failed() {
					t.Logf("it ends as %q: %s", end, s.Steps)
				}
			})
		})
	}
	playing.Wait()
	t.Logf("COLOD_SEED=%d: the stories end as %v", seed, ends)
}

// needHosts: each host has a mount namespace. Most systems let any user make one, within a user
// namespace.
func needHosts(t *testing.T) {
	t.Helper()
	need.Time(t)
	if os.Geteuid() == 0 || exec.Command("unshare", "--map-root-user", "--mount", "true").Run() != nil {
		need.Root(t)
	}
}
