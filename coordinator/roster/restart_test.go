package roster

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/health/timeline"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/peer"
	"colod/coordinator/site"
	"colod/coordinator/site/hostapi"
	"colod/coordinator/site/placement"
	"colod/coordinator/witness"
	"colod/internal/certs"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/internal/vmid"
)

// These tests pin the refusals before a restart, and the undo of settings (undo.go).

// loneHost is the daemon of a host that reaches no other one. It departs, so a
// change of the description replaces no driver.
type loneHost struct{ Daemon }

func (loneHost) Departs() bool                          { return true }
func (loneHost) Own() placement.Facts                   { return placement.Facts{} }
func (loneHost) Cluster(context.Context) api.Cluster    { return api.Cluster{} }
func (loneHost) VMStatus(string) (api.PairStatus, bool) { return api.PairStatus{}, false }

// openLone opens the roster of host a, whose links to other hosts are never started.
func openLone(t *testing.T, s *platformtest.Site) *Roster {
	r := Open(t.Context(), s.Config("a"), loneHost{}, zerolog.Nop())
	r.peers, r.boot = peer.NewSet(t.Context(), peer.Options{Config: r.cfg, Own: r}), 1
	return r
}

// noNetwork has the methods that a driver calls on a host that reaches no other one.
type noNetwork struct{ driver.Network }

func (noNetwork) ExplainUnknownSettings(context.Context, *config.Pair, bool) string { return "" }

func (noNetwork) Send(_, _, _ string, _ any)                  {}
func (noNetwork) ExplainStartOrder(*config.Pair) string       { return "" }
func (noNetwork) Record(time.Time, timeline.Fact)             {}
func (noNetwork) HasLeft(string) bool                         { return false }
func (noNetwork) IsInDoubt(string) bool                       { return false }
func (noNetwork) FindLastHeartbeat(string) time.Time          { return time.Time{} }
func (noNetwork) FindHostWithoutAgentPort([]string) string    { return "" }
func (noNetwork) IfUp(string, func())                         {}
func (noNetwork) MemoryIsShort(string) bool                   { return false }
func (noNetwork) Own() placement.Facts                        { return placement.Facts{} }
func (noNetwork) Candidates([]string, bool) []placement.Facts { return nil }

// makeDriverOptions returns the options for a driver of the first VM of a host from openHost.
func makeDriverOptions(t *testing.T, r *Roster, s *platformtest.Site) driver.Options {
	id, err := certs.Load(r.cfg.TLS.CA, r.cfg.TLS.Cert, r.cfg.TLS.Key, "a")
	must.OK(t, err)
	return driver.Options{
		VMConfig: &r.cfg.Pairs[0], HostConfig: r.cfg, Platform: platformtest.NewPlatform(r.cfg, s.Hosts), Witness: r.arb, Identity: id,
		Network: noNetwork{}, Boot: 1, Log: zerolog.Nop(), Publish: func(api.Event, bool) {},
		VMIdentity: func() *vmid.VMIdentity { return nil },
		IsNightly:  func() bool { return false },
		StartVM:    func(context.Context) error { return errors.New("this host has no API server") },
	}
}

// openHost returns the roster of host a, with the VM g, its disk and its CD, and without a driver.
// Its QEMU does not exist, which a trial only warns of.
func openHost(t *testing.T) (*Roster, *platformtest.Site) {
	s := platformtest.NewSite(t)
	s.VMYAML = ", qemu: " + filepath.Join(s.Dir, "no-qemu")
	s.EntryYAML = "    disks: [{path: \"{dir}/g.raw\", format: raw, size: 1M}]\n    cdroms: [\"{dir}/g.iso\"]\n"
	for _, name := range []string{"g.raw", "g.iso"} {
		must.OK(t, os.WriteFile(filepath.Join(s.Dir, "a", name), []byte(strings.Repeat("data", 1<<18)), 0o600))
	}
	r := openLone(t, s)
	file, err := witness.OpenFile(t.TempDir())
	must.OK(t, err)
	r.arb = file
	must.OK(t, r.commitSite(t.Context(), site.Edit{}))
	return r, s
}

// openPrimary is openHost with a driver that runs a fake QEMU, unprotected.
func openPrimary(t *testing.T) (*Roster, *driver.Driver) {
	r, s := openHost(t)
	_, err := r.arb.Swap(t.Context(), witness.Record{}, witness.Record{VM: "g", Generation: 1, Primary: "a"})
	must.OK(t, err)
	d, err := driver.New(makeDriverOptions(t, r, s))
	must.OK(t, err)
	t.Cleanup(func() { must.OK(t, d.Close(false)) })
	r.insert(d)
	must.Come(t, "the VM", func() bool { st, _ := d.Status(); return st.State == pair.Unprotected.String() })
	return r, d
}

// silentWitness does not answer questions about the site.
type silentWitness struct{ Witness }

func (silentWitness) ReadSite(context.Context) ([]byte, error) { return nil, errors.New("no route") }

func TestNoRestartOfAVMThatWouldStayOff(t *testing.T) {
	for cause, spoil := range map[string]func(*Roster, *config.Pair) error{
		"is drained": func(r *Roster, _ *config.Pair) error {
			return statedir.WriteDrain(r.cfg.StateDir, hostapi.DrainState{Drained: true})
		},
		"no route": func(r *Roster, _ *config.Pair) error { r.arb = silentWitness{r.arb}; return nil },
		"g.iso":    func(_ *Roster, p *config.Pair) error { return os.Remove(p.CDROMs[0]) },
		// only QEMU still has its data
		"g.raw": func(_ *Roster, p *config.Pair) error { return os.Remove(p.Disks[0].Path) },
	} {
		r, d := openPrimary(t)
		must.OK(t, r.CheckRestart(t.Context(), "g"))
		must.OK(t, spoil(r, d.Config()))
		if err := r.CheckRestart(t.Context(), "g"); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("want a refusal with %q: %v", cause, err)
		}
	}
}

// changeAndStart changes the site as if the VM were started afterwards, and returns its entry.
func changeAndStart(t *testing.T, r *Roster, q api.SiteChange) *config.Pair {
	q.Pair = "g"
	must.OK(t, r.commitSite(t.Context(), site.Edit{By: "root", Do: func(h *site.Host, c *site.Change) error {
		_, err := h.Apply(c, &q, true)
		c.StartPending("g")
		return err
	}}))
	return readEntry(t, r)
}

func readEntry(t *testing.T, r *Roster) *config.Pair {
	h, own := r.site.Look()
	p, _, err := r.resolveVM(h, own.Description, "g")
	must.OK(t, err)
	return p
}

// The VM may have used the disk on another host.
func TestUndoKeepsAnAddedDiskWithData(t *testing.T) {
	need.Programs(t, "qemu-img")
	for hasData, want := range map[bool]int{false: 1, true: 2} {
		r, _ := openHost(t)
		must.OK(t, statedir.NoteWorking(r.cfg.StateDir, readEntry(t, r)))
		changeAndStart(t, r, api.SiteChange{AddDisk: "1M"})
		failed := changeAndStart(t, r, api.SiteChange{Set: map[string]string{"vm.smp": "3"}})
		_, own := r.site.Look()
		must.OK(t, r.makeAddedImages(t.Context(), own.Description, failed))
		if hasData {
			must.OK(t, os.WriteFile(failed.Disks[1].Path, []byte("the only copy"), 0o600))
		}
		must.OK(t, r.undo(t.Context(), failed, "QEMU has ended"))
		if p := readEntry(t, r); len(p.Disks) != want || p.VM.SMP == 3 {
			t.Errorf("the disk has data: %v; the VM has %d disks and %d processors", hasData, len(p.Disks), p.VM.SMP)
		}
	}
}

// Its secondary would get another machine.
func TestNoUndoUnderARunningVM(t *testing.T) {
	r, d := openPrimary(t)
	earlier := *d.Config()
	earlier.VM.SMP = 3
	must.OK(t, statedir.NoteWorking(r.cfg.StateDir, &earlier))
	if r.RecoverStart(t.Context(), d); readEntry(t, r).VM.SMP == 3 {
		t.Error("the settings were undone")
	}
}
