package roster

import (
	"os"
	"path/filepath"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/host/vmfiles"
	"colod/coordinator/site"
	"colod/coordinator/witness"
	"colod/internal/test/must"
)

// cleanOnce lets a roster without drivers deal with the removals that it knows of.
func cleanOnce(r *Roster) {
	h, own := r.site.Look()
	r.cleanRemoved(h, own.Description, h.Resolve(own.Description))
}

// A VM was removed with its images, made again, and then deleted without them. The host's copy of
// the description is from before it had carried out the first removal.
func TestOldRemovalDeletesNothing(t *testing.T) {
	r, s := openHost(t)
	change := func(do func(*site.Change) error) {
		must.OK(t, r.commitSite(t.Context(), site.Edit{Do: func(_ *site.Host, c *site.Change) error { return do(c) }}))
	}
	change(func(c *site.Change) error { return c.Remove("g", true, nil) })
	old, err := os.ReadFile(site.StateFile(r.cfg))
	must.OK(t, err)
	change(func(c *site.Change) error { c.LiftRemoval("a", "g"); return nil })
	_, err = r.arb.Swap(t.Context(), witness.Record{}, witness.Record{VM: "g", Generation: 1, Primary: "a", Ended: true, Reason: "deleted by an operator"})
	must.OK(t, err)

	must.OK(t, os.WriteFile(site.StateFile(r.cfg), old, 0o600))
	again := openLone(t, s)
	again.arb = r.arb
	if cleanOnce(again); !exists(filepath.Join(s.Dir, "a", "g.raw")) {
		t.Error("the image of the later VM was deleted")
	}
}

func TestLostListOfNeededFilesIsNoPermission(t *testing.T) {
	r, s := openHost(t)
	cleanOnce(r)
	must.OK(t, os.Remove(filepath.Join(r.cfg.StateDir, vmfiles.FileName)))
	if files, err := vmfiles.Load(r.cfg.StateDir, ""); err == nil && files.Explain(filepath.Join(s.Dir, "a", "g.raw")) == "" {
		t.Error("no VM needs its image any more")
	}
}

func TestStartWaitsForTheWitnessDescription(t *testing.T) {
	r, s := openHost(t)
	old, err := os.ReadFile(site.StateFile(r.cfg))
	must.OK(t, err)
	must.OK(t, r.commitSite(t.Context(), site.Edit{Do: func(h *site.Host, c *site.Change) error {
		_, err := h.Apply(c, &api.SiteChange{Pair: "g", Set: map[string]string{"memory": "128M"}}, true)
		c.StartPending("g")
		return err
	}}))
	must.OK(t, os.WriteFile(site.StateFile(r.cfg), old, 0o600))
	again := openLone(t, s)
	again.arb = r.arb
	if again.ExplainUnknownSettings(t.Context(), &again.cfg.Pairs[0], false) == "" {
		t.Error("the VM may start with last week's memory")
	}
	if why := again.ExplainUnknownSettings(t.Context(), &again.resolveAtStart().Pairs[0], false); why != "" {
		t.Errorf("with the present settings: %s", why)
	}
}
