package coordinator

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/coordinator/roster"
	"colod/internal/test/must"
)

// newOrderedSite has the protected VMs g and h, of which h comes first.
func newOrderedSite(t *testing.T, delay string) *testPair {
	p := newTestPair(t)
	p.bare = true
	p.EntryYAML = p.describeSecondVM("br0", "")
	p.start("a")
	p.start("b")
	p.awaitProtection("g", 0)
	p.awaitProtection("h", 0)
	p.mustSet("b", "h", "start.order", "1", "start.delay", delay)
	return p
}

// cutPower ends hosts with all their VMs.
func (p *testPair) cutPower(names ...string) {
	if len(names) > 1 { // the daemon that ends last must not win a record meanwhile
		locks, _ := filepath.Glob(filepath.Join(p.Dir, "arbiter", "*.record.lock"))
		for _, path := range locks {
			f, err := os.Open(path)
			must.OK(p.T, err)
			defer f.Close()
			must.OK(p.T, syscall.Flock(int(f.Fd()), syscall.LOCK_EX))
		}
	}
	for _, name := range names {
		p.hosts[name].crashed.Store(true)
		p.hosts[name].cancel()
	}
	for _, name := range names {
		n := p.hosts[name]
		n.stop(p.T)
		for _, vm := range []string{"g", "h"} {
			if v := p.Hosts.QEMU(platform.VMDir(n.cfg.RunDir, vm)); v != nil {
				v.Die("host lost")
			}
		}
	}
}

func (p *testPair) awaitRunning(name string) time.Time {
	p.T.Helper()
	must.Come(p.T, "the start of "+name, func() bool {
		for _, n := range p.hosts {
			if st, _ := n.daemon.VMStatus(name); st.Role == "speaker" && st.VM != nil {
				return true
			}
		}
		return false
	})
	return time.Now()
}

// awaitWaiting returns the host on which g waits for h.
func (p *testPair) awaitWaiting() (host string) {
	p.T.Helper()
	must.Come(p.T, "the wait of g", func() bool {
		for name, n := range p.hosts {
			if st, _ := n.daemon.VMStatus("g"); strings.Contains(st.Reason, "it starts after h") {
				host = name
			}
		}
		return host != ""
	})
	return host
}

// checkWaited is for a wait that is too short to be seen for certain while it lasts.
func (p *testPair) checkWaited() {
	p.T.Helper()
	if !strings.Contains(p.hosts["a"].log.String()+p.hosts["b"].log.String(), "it starts after h") {
		p.T.Error("g has not waited for h")
	}
}

func TestStartOrderAfterAPowerCut(t *testing.T) {
	t.Parallel()
	p := newOrderedSite(t, "2s")
	// the order holds across hosts
	_, err := p.hosts["a"].client.Do(t.Context(), "h", pair.OpSwitchover, api.OpRequest{})
	must.OK(t, err)
	p.awaitProtection("h", 3)
	p.cutPower("a", "b")
	began := time.Now()
	p.start("a")
	p.start("b")
	p.awaitRunning("h")
	if took := p.awaitRunning("g").Sub(began); took < 2*time.Second {
		t.Errorf("g has started after %s", took)
	}
	p.checkWaited()
}

func TestStartOrderDelaysOnlyAnAutomaticBoot(t *testing.T) {
	t.Parallel()
	p := newOrderedSite(t, "1h")
	p.cutPower("a", "b")
	p.start("a")
	p.start("b")
	host := p.awaitWaiting()
	_, err := p.do(host, pair.OpStart)
	must.OK(t, err)
	st := p.awaitProtection("g", 0)
	p.cutPower(st.Speaker)
	p.awaitVM(st.Standby, "g", "the takeover", func(s api.PairStatus) bool { return s.State == "solo" })
	first := p.QEMU(st.Standby)
	first.Die("crashed")
	must.Come(t, "the restart", func() bool { return p.QEMU(st.Standby) != first })
}

// brokenQEMU fails the launches of one VM.
type brokenQEMU struct {
	error
	name string
}

func (b brokenQEMU) Spares(p *config.Pair) bool { return p.Name != b.name }

func TestVMThatCannotStartBlocksNoOther(t *testing.T) {
	was := roster.OrderPatience
	t.Cleanup(func() { roster.OrderPatience = was })
	roster.OrderPatience = 6 * time.Second
	p := newOrderedSite(t, "0s")
	p.cutPower("a", "b")
	began := time.Now()
	for _, name := range []string{"a", "b"} {
		n := p.prepare(name)
		n.plat.FailLaunches(brokenQEMU{errors.New("no such image"), "h"})
		p.launch(n)
	}
	if took := p.awaitRunning("g").Sub(began); took < roster.OrderPatience {
		t.Errorf("g has started after %s", took)
	}
	p.checkWaited()
}
