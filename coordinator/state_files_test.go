package coordinator

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/coordinator/witness"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// damages are what may happen to a file of state_dir. old is its content of last week.
var damages = map[string]func(path string, old []byte) error{
	"missing": func(path string, _ []byte) error { return os.RemoveAll(path) },
	"empty":   func(path string, _ []byte) error { return os.WriteFile(path, nil, 0o600) },
	"cut off": func(path string, _ []byte) error {
		text, _ := os.ReadFile(path)
		return os.WriteFile(path, append(text, "colod-"...)[:len(text)/2+1], 0o600)
	},
	"unreadable": func(path string, _ []byte) error { return errors.Join(os.RemoveAll(path), os.Mkdir(path, 0o700)) },
	"old": func(path string, old []byte) error {
		if old == nil {
			return os.RemoveAll(path)
		}
		return os.WriteFile(path, old, 0o600)
	},
}

func (p *testPair) statePath(host, name string) string {
	return filepath.Join(p.Dir, host, "state", name)
}

// newLoneVM returns a site whose hosts are both off. Host a has run the VM alone, with twice the
// memory that its file says. old has the files of a from before that setting.
func newLoneVM(t *testing.T, files ...string) (p *testPair, old map[string][]byte) {
	p = newTestPair(t)
	p.bare = true
	a := p.start("a")
	p.start("b")
	p.protected("a", "b")
	p.mustSet("a", "g", "mode", "epoch") // both hosts have the same keys from here on
	old = map[string][]byte{}
	for _, name := range files {
		old[name], _ = os.ReadFile(p.statePath("a", name))
	}
	p.mustSet("a", "g", "memory", "128M")
	_, err := a.client.Restart(t.Context(), "g")
	must.OK(t, err)
	p.protected("a", "b")
	p.crash("b")
	p.awaitState("a", "solo", "speaker")
	p.crash("a")
	return p, old
}

// awaitStart waits until the VM runs on a host, and checks with how much memory it has started.
func (p *testPair) awaitStart(host string, memory uint64) {
	p.T.Helper()
	st := p.await(host, "the VM's start", func(s api.PairStatus) bool { return s.VM != nil && s.Role == "speaker" && s.State != "promoting" })
	if st.VM.Memory != memory {
		p.T.Fatalf("the VM has started with %d MiB, and not with %d\n%s", st.VM.Memory>>20, memory>>20, p.hosts[host].log)
	}
}

// TestNoFileIsNeededAfterAPowerCut: whatever has happened to a file, the VM starts with its
// settings, without a person and without the other host.
func TestNoFileIsNeededAfterAPowerCut(t *testing.T) {
	t.Parallel()
	rest := []string{"site-keys", "needed", "drain", "installation.id", "replaced-hosts", "pairs/g/working", "pairs/g/size", "pairs/g/newest-record"}
	// size alone would hide the loss of the setting
	for _, files := range [][]string{{"site", "pairs/g/size"}, {"arbiter.id"}, rest} {
		for how, damage := range damages {
			need.RunCase(t, files[0]+" "+how, func(t *testing.T) {
				t.Parallel()
				p, old := newLoneVM(t, files...)
				for _, name := range files {
					must.OK(t, damage(p.statePath("a", name), old[name]))
				}
				p.start("a")
				p.awaitStart("a", 128<<20)
				p.start("b")
				p.protected("a", "b")
			})
		}
	}
}

// TestOldSettingsAndALateWitness: after a power cut, the witness often returns later than the host.
func TestOldSettingsAndALateWitness(t *testing.T) {
	t.Parallel()
	p, old := newLoneVM(t, "site", "pairs/g/size")
	for name, text := range old {
		must.OK(t, damages["old"](p.statePath("a", name), text))
	}
	file, err := witness.OpenFile(filepath.Join(p.Dir, "arbiter"))
	must.OK(t, err)
	late := &lateWitness{File: file}
	p.witness = late
	p.start("a")
	p.await("a", "the wait", func(s api.PairStatus) bool {
		return s.VM != nil || strings.Contains(s.Reason, "waits for its settings from the witness")
	})
	late.isBack.Store(true)
	p.awaitStart("a", 128<<20)
}

// lateWitness has returned after the host's last question for the description, and before that for
// the record.
type lateWitness struct {
	*witness.File
	isBack atomic.Bool
}

func (w *lateWitness) ReadSite(ctx context.Context) ([]byte, error) {
	if !w.isBack.Load() {
		return nil, errors.New("no route to host")
	}
	return w.File.ReadSite(ctx)
}

// loseSettings takes from host a all that opens the witness's copy, and starts it.
func (p *testPair) loseSettings() {
	p.T.Helper()
	for _, name := range []string{"site", "site-keys", "pairs/g/size"} {
		must.OK(p.T, os.RemoveAll(p.statePath("a", name)))
	}
	for range 2 { // the file that the first run writes must not end the doubt
		p.start("a")
		st := p.await("a", "the wait", func(s api.PairStatus) bool { return s.VM != nil || strings.Contains(s.Reason, "colod start g --force") })
		if _, err := p.do("a", pair.OpStart); st.VM != nil || err == nil || !strings.Contains(err.Error(), "has lost the VM's settings") {
			p.T.Fatalf("a start without the settings: %v, %+v", err, st)
		}
		p.crash("a")
	}
	p.start("a")
	p.await("a", "the wait", func(s api.PairStatus) bool { return strings.Contains(s.Reason, "--force") })
}

func TestVMWaitsForItsSettings(t *testing.T) {
	t.Parallel()
	p, _ := newLoneVM(t)
	p.loseSettings()
	p.start("b")
	p.awaitStart("a", 128<<20)
	p.protected("a", "b")
}

func TestPersonStartsVMWithoutItsSettings(t *testing.T) {
	t.Parallel()
	p, _ := newLoneVM(t)
	p.loseSettings()
	_, err := p.hosts["a"].client.Do(t.Context(), "g", pair.OpStart, api.OpRequest{Force: true})
	must.OK(t, err)
	p.awaitStart("a", 64<<20)
}

// TestRunningVMIsAdoptedWithItsSettings: colod is restarted under the VM, and its description is
// gone.
func TestRunningVMIsAdoptedWithItsSettings(t *testing.T) {
	t.Parallel()
	p, _ := newLoneVM(t)
	a := p.start("a")
	p.awaitStart("a", 128<<20)
	qemu := p.QEMU("a")
	a.stop(t)
	must.OK(t, os.WriteFile(p.statePath("a", "site"), nil, 0o600))
	a = p.start("a")
	p.awaitState("a", "solo", "speaker")
	if got := a.daemon.roster.Driver("g").Config().VM.Memory.String(); got != "128M" || p.QEMU("a") != qemu || strings.Contains(a.log.String(), "the configuration has changed") {
		t.Errorf("the VM was adopted with %s, or by a second driver:\n%s", got, a.log)
	}
}

// TestSpareKeepsItsVM: a spare runs the only copy, and the file that describes it is damaged.
func TestSpareKeepsItsVM(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.bare = true
	p.startEtcd()
	p.start("c")
	p.start("a")
	p.protected("a", "c")
	qemu := p.QEMU("c")
	p.crash("a")
	for _, how := range []string{"missing", "cut off"} {
		p.awaitState("c", "solo", "speaker")
		p.hosts["c"].stop(t)
		must.OK(t, damages[how](p.statePath("c", "guests/g"), nil))
		p.start("c")
	}
	if p.awaitState("c", "solo", "speaker"); p.QEMU("c") != qemu {
		t.Error("the VM was started anew")
	}
}
