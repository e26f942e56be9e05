package coordinator

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/coordinator/trial"
	"colod/internal/test/must"
)

// begin begins a trial on a host. The files of the trial's VM hold only a few words.
func (p *testPair) begin(host string, req api.TrialRequest) (*api.Trial, error) {
	req.Kernel, req.Initrd = 6, 6
	return p.hosts[host].client.BeginTrial(context.Background(), req, strings.NewReader("kernel"), strings.NewReader("initrd"))
}

// trialIs waits until the trial's VM has a state and a role on a host.
func (p *testPair) trialIs(host, state, role string) {
	p.T.Helper()
	var last api.PairStatus
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		st, err := p.hosts[host].client.Status(context.Background())
		if err != nil {
			continue
		}
		for _, s := range st.Pairs {
			if trial.Is(s.Pair) {
				if last = s; s.State == state && s.Role == role {
					return
				}
			}
		}
	}
	p.T.Fatalf("the trial's guest is not %s as %s on %s, but %+v\n%s", state, role, host, last, p.hosts[host].log)
}

// noTrial fails if anything is left of a trial.
func (p *testPair) noTrial() {
	p.T.Helper()
	for name, n := range p.hosts {
		if got := n.daemon.roster.VMNames(); !slices.Equal(got, []string{"g"}) {
			p.T.Errorf("node %s has the pairs %q", name, got)
		}
		_ = filepath.WalkDir(filepath.Join(p.Dir, name), func(path string, _ fs.DirEntry, err error) error {
			if strings.Contains(path, "trial") {
				p.T.Errorf("%s is left", path)
			}
			return err
		})
	}
	records, err := os.ReadDir(filepath.Join(p.Dir, "arbiter"))
	for _, r := range records {
		if trial.Is(r.Name()) {
			p.T.Errorf("the arbiter still has %s", r.Name())
		}
	}
	if err != nil {
		p.T.Error(err)
	}
}

// TestTrial: the VM of a trial is protected, survives the loss of either QEMU, and leaves nothing
// behind. The other VM does not notice.
func TestTrial(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	before, own := p.await("a", "a status", func(api.PairStatus) bool { return true }), p.QEMU("a")
	begun, err := p.begin("a", api.TrialRequest{Bridge: "br9"})
	must.OK(t, err)
	if got := []string{begun.Nodes[0].Node, begun.Nodes[1].Node}; !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("the trial is on %q", got)
	}
	if _, err := p.begin("b", api.TrialRequest{}); err == nil || !strings.Contains(err.Error(), "under way") {
		t.Errorf("a second trial: %v", err)
	}
	for _, to := range []struct{ active, other string }{{"a", "b"}, {"b", "a"}, {"a", "b"}} {
		p.trialIs(to.active, "protected", "speaker")
		p.trialIs(to.other, "protected", "secondary")
		must.OK(t, p.hosts["a"].client.KillTrial(context.Background()))
	}
	p.trialIs("b", "protected", "speaker")
	must.OK(t, p.hosts["a"].client.EndTrial(context.Background()))
	p.noTrial()
	p.protected("a", "b")
	after := p.await("a", "a status", func(api.PairStatus) bool { return true })
	if after.Generation != before.Generation || p.QEMU("a") != own || !own.Lives() {
		t.Errorf("the other pair has changed: %+v, before %+v", after, before)
	}
	if err := p.hosts["b"].client.EndTrial(context.Background()); err != nil {
		t.Errorf("the end of no trial: %v", err)
	}
}

// TestTrialFirst: hosts can be tried before they have a VM to protect.
func TestTrialFirst(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.startEtcd()
	for _, name := range []string{"a", "b"} {
		n := p.prepare(name)
		n.cfg.Pairs, n.cfg.Spare.Bridge = nil, "br0"
		p.launch(n)
		must.Come(t, "an answer of "+name, func() bool { _, err := n.client.Status(t.Context()); return err == nil })
	}
	if _, err := p.begin("a", api.TrialRequest{}); err != nil {
		t.Fatal(err)
	}
	p.trialIs("a", "protected", "speaker")
	p.trialIs("b", "protected", "secondary")
	must.OK(t, p.hosts["a"].client.KillTrial(context.Background()))
	p.trialIs("b", "protected", "speaker")
	must.OK(t, p.hosts["a"].client.EndTrial(context.Background()))
}

// TestTrialIsLeft: a trial lives through the restart of a colod, and is removed when nobody asks
// for it.
func TestTrialIsLeft(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	if _, err := p.begin("a", api.TrialRequest{}); err != nil {
		t.Fatal(err)
	}
	p.trialIs("b", "protected", "secondary")
	p.hosts["a"].stop(t)
	p.trialIs("b", "standby", "none") // the VM keeps running without its colod
	p.start("a")
	p.trialIs("a", "protected", "speaker")
	for _, n := range p.hosts {
		must.OK(t, n.daemon.trial.Expire(time.Now()))
	}
	p.trialIs("a", "protected", "speaker") // its lease has not ended
	for _, n := range p.hosts {
		must.OK(t, n.daemon.trial.Expire(time.Now().Add(time.Hour)))
	}
	p.noTrial()
}

// TestTrialRefused: what cannot begin leaves nothing.
func TestTrialRefused(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	a := p.start("a")
	p.start("b")
	p.protected("a", "b")
	ctx := context.Background()
	for want, req := range map[string]api.TrialRequest{
		"not connected":       {With: "z"},
		"not an IPv4 address": {Address: "192.0.2.50"},
		"--address":           {Bridge: "lo"}, // which has no link-local address
	} {
		if _, err := p.begin("a", req); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", req, err)
		}
	}
	req := api.TrialRequest{Kernel: 6, Initrd: 60}
	if _, err := a.client.BeginTrial(ctx, req, strings.NewReader("kernel"), strings.NewReader("initrd")); err == nil || !strings.Contains(err.Error(), "6 of 60 bytes") {
		t.Errorf("a file that is cut short: %v", err)
	}
	if d := a.daemon.roster.Driver("g"); d.Role() != pair.Primary {
		t.Error("the guest has moved")
	}
	if err := a.client.KillTrial(ctx); err == nil || errors.Is(err, api.ErrUnreachable) {
		t.Errorf("a VM of no trial is killed: %v", err)
	}
	p.noTrial()
}
