package roster

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/witness/registry"
	"colod/internal/test/must"
)

// TestVacant: a spare does not overwrite its own file at the path of another host's disk.
func TestVacant(t *testing.T) {
	dir := t.TempDir()
	image := filepath.Join(dir, "guest.img")
	p := &config.Pair{Name: "g", Disks: []config.Disk{{Path: image, Format: "raw", Size: 1 << 20, Kind: "replicated"}}}
	write := func(text string) {
		t.Helper()
		must.OK(t, os.WriteFile(image, []byte(text), 0o600))
	}
	vacant := func(want bool, what string) {
		t.Helper()
		if err := checkVacant(p, filepath.Join(dir, "state")); (err == nil) != want || err != nil && !strings.Contains(err.Error(), image+" is not empty on this host") {
			t.Errorf("%s: %v", what, err)
		}
	}
	vacant(true, "no image")
	write(strings.Repeat("\x00", 1<<20))
	vacant(true, "an empty image")
	write("another guest's only disk")
	vacant(false, "another image")
	must.OK(t, os.MkdirAll(filepath.Join(dir, "state", "disks", "g"), 0o700))
	vacant(true, "the image of a guest that was here before")
}

// slowSpare is the daemon of a spare that takes a while to make a driver.
type slowSpare struct {
	loneHost
	options driver.Options
}

func (s slowSpare) NewDriver(p *config.Pair, boot uint64) (*driver.Driver, error) {
	time.Sleep(200 * time.Millisecond)
	s.options.VMConfig, s.options.Boot = p, boot
	return driver.New(s.options)
}

// After the loss of a host, all its VMs ask the spare at the same time.
func TestVMsThatJoinTogetherGetTheirOwnTaps(t *testing.T) {
	r, s := openHost(t)
	r.cfg.Spare.Bridge = "br0"
	spare := slowSpare{options: makeDriverOptions(t, r, s)}
	spare.options.Outside = true
	entries := map[string][]byte{}
	for name, mac := range map[string]string{"h": "52:54:00:00:00:08", "i": "52:54:00:00:00:09"} {
		p := describeOther(t, r, "")
		p.Name, p.Disks, p.Network.MAC = name, nil, mac
		p.Nodes = []config.PairNode{{Name: "b", Address: "127.0.0.1:1"}, {Name: "c", Address: "127.0.0.1:2"}}
		var err error
		entries[name], err = config.EncodePair(p)
		must.OK(t, err)
	}
	r.daemon = spare
	var joins sync.WaitGroup
	for name, entry := range entries {
		joins.Go(func() {
			if _, err := r.takeVM(registry.Spec{VM: name, Host: "b", Config: entry}); err != nil {
				t.Error(err)
			}
		})
	}
	joins.Wait()
	taps := map[string]bool{}
	for _, d := range r.Drivers() {
		taps[d.Config().Network.Tap] = true
		must.OK(t, d.Close(false))
	}
	if len(taps) != 2 {
		t.Errorf("two VMs have the taps %v", taps)
	}
}
