package cards

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"colod/compare"
	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/platformtest"
	"colod/internal/test/must"
	"colod/netfilter/firewall"
	"colod/proxy"
)

// slowPath is a data path whose RunUnprotected takes until end is closed.
type slowPath struct {
	*platformtest.DataPath
	begun, end chan struct{}
}

func (s slowPath) RunUnprotected(context.Context) error {
	close(s.begun)
	<-s.end
	return nil
}

type slowPlatform struct {
	*platformtest.Platform
	data platform.DataPath
}

func (p slowPlatform) OpenDataPath(*config.Pair, platform.Path, zerolog.Logger, func(proxy.Event)) (platform.DataPath, error) {
	return p.data, nil
}

// TestLoopDoesNotWaitForPath: what the driver's loop tells the data path does not wait for a long
// operation on it.
func TestLoopDoesNotWaitForPath(t *testing.T) {
	slow := slowPath{platformtest.NewDataPath("primary"), make(chan struct{}), make(chan struct{})}
	w := &Network{Platform: slowPlatform{&platformtest.Platform{}, slow}, VMConfig: &config.Pair{Name: "g"}}
	must.OK(t, w.Open("vm0", false))
	var work sync.WaitGroup
	defer work.Wait()
	defer close(slow.end)
	work.Go(func() { _ = w.RunUnprotected(t.Context()) })
	<-slow.begun
	told := make(chan struct{})
	work.Go(func() {
		w.SetBuffered(true)
		w.Hold(1, func(error) {})
		close(told)
	})
	select {
	case <-told:
	case <-time.After(30 * time.Second):
		t.Error("the loop waits")
	}
}

// hostPath is a path on a host whose bridge and firewall have a say.
type hostPath struct {
	platform.Path
	host *bridgePlatform
}

func (p hostPath) Verify() error                         { return p.host.wrong }
func (p hostPath) Firewall() ([]firewall.Finding, error) { return p.host.found, nil }

type bridgePlatform struct {
	*platformtest.Platform
	found []firewall.Finding
	wrong error
}

func (p *bridgePlatform) OpenPath(vm *config.Pair) (platform.Path, error) {
	path, err := p.Platform.OpenPath(vm)
	return hostPath{path, p}, err
}

// TestFirewallIsNamed: a firewall that drops the VM's packets is in the log when the VM starts, and
// in what the supervision sees.
func TestFirewallIsNamed(t *testing.T) {
	drops := firewall.Finding{Family: "ip", Table: "filter", Chain: "FORWARD", Certain: true, Why: "the policy drop", Cure: "insert a rule"}
	may := drops
	may.Certain = false
	for _, c := range []struct {
		name   string
		found  []firewall.Finding
		wrong  error
		log    string
		failed string
	}{
		{"nothing", nil, nil, "", ""},
		{"drops", []firewall.Finding{drops}, nil, `{"level":"warn","bridge":"br0","cure":"insert a rule","message":"the host's firewall drops the VM's packets`, "has the policy drop; insert a rule"},
		{"may drop", []firewall.Finding{may}, nil, `{"level":"info","bridge":"br0","cure":"insert a rule","message":"the host's firewall may drop the VM's packets`, ""},
		{"port taken away", nil, errors.New("vm0upbr is no port of br0"), "", "no port of br0"},
	} {
		var log strings.Builder
		w := &Network{Platform: &bridgePlatform{Platform: &platformtest.Platform{}, found: c.found, wrong: c.wrong}, Log: zerolog.New(&log),
			VMConfig: &config.Pair{Name: "g", Network: config.Network{Bridge: "br0"}}}
		must.OK(t, w.Open("vm0", false))
		if !strings.Contains(log.String(), c.log) || c.log == "" && log.Len() > 0 {
			t.Errorf("%s: log %q, want %q", c.name, log.String(), c.log)
		}
		if err := w.Look(); (err != nil) != (c.failed != "") || err != nil && !strings.Contains(err.Error(), c.failed) {
			t.Errorf("%s: the supervision sees %v, want %q", c.name, err, c.failed)
		}
	}
}

// TestPortStaysWhenTapChanges: the VM's port on the bridge is not taken away to be made again.
func TestPortStaysWhenTapChanges(t *testing.T) {
	p := &platformtest.Platform{}
	w := &Network{Platform: p, VMConfig: &config.Pair{Name: "g"}}
	must.OK(t, errors.Join(w.Open("vnet0", false), w.Use("vm0", false)))
	if did := p.PathCalls(); !slices.Equal(did, []string{"leave"}) {
		t.Errorf("what was done to the path: %v", did)
	}
}

// TestSettingsReachTheNextDataPath: a data path on another tap compares as the former one did.
func TestSettingsReachTheNextDataPath(t *testing.T) {
	host, changed := &platformtest.Platform{}, &config.Pair{}
	w := &Network{Platform: host, VMConfig: &config.Pair{Name: "g"}, IsWaitingForDisk: func() bool { return true }}
	must.OK(t, w.Open("vnet0", false))
	changed.Hold.Max = config.Duration(time.Minute)
	(&Cards{all: []*Network{w}}).Reconfigure(changed)
	must.OK(t, errors.Join(w.Use("vm0", false), w.RunUnprotected(t.Context()), w.StartPrimary(t.Context(), nil, proxy.Session{})))
	var got compare.Config
	must.OK(t, w.Observe(t.Context(), func(cfg compare.Config, _ []byte, _, _ int64) compare.Observer { got = cfg; return nil }))
	if isExcused := host.DataPath().IsSilenceExcused(); got.HoldMax != time.Minute || !isExcused {
		t.Errorf("the longest timeout is %s; a wait for the disk excuses a silence: %t", got.HoldMax, isExcused)
	}
}
