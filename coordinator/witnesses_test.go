package coordinator

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/pair"
	"colod/coordinator/witness"
	"colod/internal/test/must"
)

// TestTwoWitnesses: two hosts that are configured with different witnesses never both run the VM,
// whatever record the wrong witness holds, and do not protect it together. They protect it once the
// configuration is corrected.
func TestTwoWitnesses(t *testing.T) {
	t.Parallel()
	for name, stale := range map[string]witness.Record{
		"no record":           {},
		"an earlier speaker":  {VM: "g", Generation: 1, Primary: "b", Reason: "earlier"},
		"the present speaker": {VM: "g", Generation: 1, Primary: "a", Reason: "earlier"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newTestPair(t)
			a := p.start("a")
			p.awaitState("a", "solo", "speaker")
			qemu := p.QEMU("a")

			wrong := filepath.Join(p.Dir, "wrong")
			f, err := witness.OpenFile(wrong)
			if err == nil && stale.Exists() {
				_, err = f.Swap(t.Context(), witness.Record{}, stale)
			}
			must.OK(t, err)
			p.WitnessYAML = fmt.Sprintf("{file: {path: %q}}", wrong)
			b := p.start("b")
			const why = "uses a different witness than"
			if stale.Primary == "b" {
				p.await("b", "a start that is held", func(s api.PairStatus) bool {
					return s.VM == nil && s.State == "idle" && strings.Contains(s.Reason, why)
				})
				if _, err := b.client.Ask(t.Context(), "g", pair.OpStart, 0); err == nil || !strings.Contains(err.Error(), why) {
					t.Errorf("started by an operator: %v", err)
				}
			}
			p.await("a", "a word in the status", func(api.PairStatus) bool {
				return slices.ContainsFunc(a.daemon.Status().Supervision, func(s api.SupervisedPart) bool {
					return s.Part == supervise.PartWitness && s.State == "failed" && strings.HasPrefix(s.Reason, "b and this host use different witnesses")
				})
			})
			if _, err := a.client.Ask(t.Context(), "g", pair.OpProtect, 0); err == nil || !strings.Contains(err.Error(), "b "+why+" host a") {
				t.Errorf("protect: %v", err)
			}
			if b.role() == "solo" || b.role() == "primary" || !qemu.Lives() || p.QEMU("a") != qemu {
				t.Error("the guest runs on the other node")
			}

			b.stop(t)
			p.WitnessYAML = ""
			kept := filepath.Join(b.cfg.StateDir, keptWitness)
			b = p.start("b")
			p.await("b", "a word about the kept identity", func(api.PairStatus) bool { return strings.Contains(b.log.String(), "remove "+kept) })
			b.stop(t)
			must.OK(t, os.Remove(kept))
			p.start("b")
			p.protected("a", "b")
			if p.QEMU("a") != qemu {
				t.Error("the guest was started anew")
			}
		})
	}
}

// TestReplacedWitness: the ownership record is lost together with its witness. The VM keeps running
// on its host, once the operator has removed what the hosts have stored about that witness.
func TestReplacedWitness(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	if _, err := p.hosts["a"].client.Ask(t.Context(), "g", pair.OpFailover, 0); err != nil {
		t.Fatal(err)
	}
	p.protected("b", "a")
	qemu := p.QEMU("b")
	for _, n := range []string{"a", "b"} {
		p.hosts[n].stop(t)
	}
	must.OK(t, os.RemoveAll(filepath.Join(p.Dir, "arbiter")))
	b := p.start("b")
	kept := filepath.Join(b.cfg.StateDir, keptWitness)
	p.await("b", "a word about the kept identity", func(api.PairStatus) bool { return strings.Contains(b.log.String(), "remove "+kept) })
	b.stop(t)
	if !qemu.Lives() {
		t.Fatal("the guest was ended")
	}
	for _, n := range []string{"a", "b"} {
		must.OK(t, os.Remove(filepath.Join(p.hosts[n].cfg.StateDir, keptWitness)))
	}
	p.start("b")
	p.awaitState("b", "solo", "speaker")
	p.start("a")
	p.protected("b", "a")
	if p.QEMU("b") != qemu {
		t.Error("the guest was started anew")
	}
}
