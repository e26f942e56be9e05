package coordinator

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/health/notify"
	"colod/coordinator/pair"
	"colod/deploy/lab/etcd"
	"colod/internal/test/must"
)

// TestMessages: the other host sends one message when a host is lost, and one when it returns.
// The test runs alone, because a slow takeover would rightly get a message too.
func TestMessages(t *testing.T) {
	got := make(chan notify.Message, 10)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var m notify.Message
		b, _ := io.ReadAll(r.Body)
		if err := json.Unmarshal(b, &m); err != nil {
			t.Error(err)
		}
		got <- m
	}))
	defer server.Close()
	p := newTestPair(t)
	p.bare = true
	p.start("a")
	p.start("b")
	p.protected("a", "b")
	// Messages begin only now, because a first copy that takes over 6 s would rightly get one.
	for name := range p.hosts {
		p.reload(name, fmt.Sprintf("notify: {after: 6s, webhook: {url: %q}}\n", server.URL))
	}
	for _, n := range p.hosts {
		a, err := n.client.TestNotify(t.Context())
		if err != nil || len(a.Tried) != 1 || !a.Tried[0].OK || a.Tried[0].Way != "webhook" {
			t.Fatalf("test on %s: %+v, %v", n.name, a, err)
		}
		if m := <-got; m.Host != n.name || len(m.Events) != 0 {
			t.Errorf("test message %+v", m)
		}
	}
	next := func(kind, host, reason string) {
		t.Helper()
		select {
		case m := <-got:
			if len(m.Events) != 1 || m.Events[0].Event != kind || m.Events[0].Host != host || m.Events[0].VM != "g" || m.Host != "b" || !strings.Contains(m.Events[0].Reason, reason) {
				t.Fatalf("got %+v, want %s from b, since %q", m, kind, reason)
			}
			if v := m.Events[0].Verdict; v == nil || !strings.Contains(m.Text, "\nState: "+v.Word+". "+v.Why) {
				t.Errorf("the message lacks the verdict %+v:\n%s", v, m.Text)
			}
		case <-time.After(patience):
			t.Fatalf("no message %s; log of b:\n%s", kind, p.hosts["b"].log)
		}
	}
	p.crash("a")
	next("taken_over", "b", "because host a stopped answering")
	p.start("a")
	p.protected("b", "a")
	next("protected", "b", "protected by host a")
	p.hosts["a"].stop(t)
	p.hosts["b"].stop(t)
	if len(got) > 0 {
		t.Errorf("one message too many: %+v", <-got)
	}
}

// TestEachOutageIsReported: the site sends one message for each outage, and the banner has its
// sentence in place of an earlier takeover.
func TestEachOutageIsReported(t *testing.T) {
	t.Parallel()
	type outage struct {
		*testPair
		run    func(names ...string)
		etcd   *etcd.Cluster
		await  func(kind string)
		forget func() // all messages so far, except the takeover's
	}
	leaveDown := func(p outage) { p.crash("a"); p.awaitState("b", "solo", "speaker"); p.crash("b"); p.run("a") }
	for name, c := range map[string]struct {
		cause          func(p outage)
		event, reason  string
		isBannerBehind bool // nothing in the timeline names the VM
	}{
		"both hosts lose power": {cause: func(p outage) { p.cutPower("a", "b"); p.run("a", "b") },
			event: "booted", reason: "It was down for"},
		"only the other host returns": {cause: func(p outage) { p.cutPower("a", "b"); p.run("a") },
			event: "booted", reason: "g booted from its disks on host a"},
		"the witness is away as well": {cause: func(p outage) {
			must.OK(p.T, p.etcd.Kill(0))
			p.cutPower("a", "b")
			p.run("a", "b")
			p.await(string(notify.NotServed))
			must.OK(p.T, p.etcd.Restart(0))
		}, event: "booted", reason: "It was down for"},
		"the only host dies and returns": {cause: func(p outage) { p.crash("a"); p.awaitState("b", "solo", "speaker"); p.crash("b"); p.run("b") },
			event: "booted", reason: "g started on host b, because it had gone down with host b."},
		"both QEMUs are killed": {cause: func(p outage) { a, b := p.QEMU("a"), p.QEMU("b"); a.Hang(); b.Hang(); a.Die("killed"); b.Die("killed") },
			event: "booted", reason: "because"},
		"the daemons restart meanwhile": {cause: func(p outage) {
			qemu := p.QEMU("b")
			p.hosts["a"].stop(p.T)
			p.awaitState("b", "solo", "speaker")
			p.hosts["b"].stop(p.T)
			qemu.Die("killed")
			p.run("b", "a")
		}, event: "booted", reason: "had gone down while colod was stopped on host b."},
		"the VM crashes": {cause: func(p outage) { p.QEMU("a").Crash(); p.QEMU("b").Crash() },
			event: notify.Crashed, reason: "g rebooted, because its operating system crashed on host b."},
		"the VM stays down": {cause: leaveDown, event: string(notify.NotServed), isBannerBehind: true},
		"the VM is down again, and only the other host saw it served": {cause: func(p outage) {
			leaveDown(p)
			p.await(string(notify.NotServed))
			p.hosts["a"].stop(p.T)
			p.run("b")
			p.await("booted")
			p.crash("b")
			p.forget()
			p.run("a")
		}, event: string(notify.NotServed), isBannerBehind: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var mu sync.Mutex
			var events []notify.Event
			server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				var m notify.Message
				if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
					t.Error(err)
				}
				mu.Lock()
				defer mu.Unlock()
				events = append(events, m.Events...)
			}))
			t.Cleanup(server.Close)
			find := func(kind string) []notify.Event {
				mu.Lock()
				defer mu.Unlock()
				return slices.DeleteFunc(slices.Clone(events), func(e notify.Event) bool { return e.Booted != (kind == "booted") || !e.Booted && e.Event != kind })
			}
			p := outage{testPair: newTestPair(t)}
			p.bare, p.EntryYAML = true, fmt.Sprintf("notify: {after: 1s, webhook: {url: %q}}\n", server.URL)
			p.VMYAML = ", on_crash: reboot"
			if strings.Contains(name, "witness") {
				p.etcd = p.startEtcd()
			}
			p.await = func(kind string) { must.Come(t, "the message "+kind, func() bool { return len(find(kind)) > 0 }) }
			p.forget = func() {
				mu.Lock()
				defer mu.Unlock()
				events = slices.DeleteFunc(events, func(e notify.Event) bool { return e.Event != notify.TakenOver })
			}
			p.run = func(names ...string) {
				for _, name := range names {
					p.start(name)
				}
			}
			p.run("a", "b")
			p.protected("a", "b")
			p.QEMU("a").Die("killed")
			p.protected("b", "a")
			p.await(notify.TakenOver)
			p.forget() // a slow first start is reported too
			c.cause(p)
			p.await(c.event)
			got := find(c.event)[0]
			if t.Logf("%+v", got); !strings.Contains(got.Reason, c.reason) {
				t.Errorf("the reason lacks %q", c.reason)
			}
			if !c.isBannerBehind {
				banner := p.hosts[got.Host].daemon.timeline.Select("", time.Time{}).LastOutage
				if len(banner) != 1 || !banner[0].IsBoot() || !strings.Contains(got.Reason, banner[0].What) {
					t.Errorf("the banner has %+v", banner)
				}
			}
			for _, n := range p.hosts {
				n.stop(t)
			}
			if moves := find(notify.TakenOver); len(moves) != 1 || moves[0].From != "a" || len(find("booted")) > 1 {
				t.Errorf("the events are %+v", events)
			}
		})
	}
}

// TestAlertMessages: a fault that harms no VM yet is reported, and so is its end.
func TestAlertMessages(t *testing.T) {
	t.Parallel()
	got := make(chan notify.Message, 100)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var m notify.Message
		if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
			t.Error(err)
		}
		got <- m
	}))
	defer server.Close()
	p := newTestPair(t)
	p.bare = true
	p.EntryYAML = fmt.Sprintf("notify: {after: 1s, webhook: {url: %q}}\n", server.URL)
	p.start("a")
	await := func(subject string) {
		t.Helper()
		for limit := time.After(patience); ; {
			select {
			case m := <-got:
				if !strings.Contains(m.Subject, subject) {
					continue
				}
				if m.Events == nil || len(m.Events) > 0 || len(m.Alerts) == 0 {
					t.Errorf("message %+v", m)
				}
				return
			case <-limit:
				t.Fatalf("no message %q; log:\n%s", subject, p.hosts["a"].log)
			}
		}
	}
	blockProbe := func(dir string) string {
		// the daemon's own file has this name during each probe
		path := filepath.Join(dir, ".writable")
		must.Come(t, "a folder at "+path, func() bool { return os.MkdirAll(path+"/x", 0o700) == nil })
		return path
	}
	obstacle := blockProbe(p.hosts["a"].daemon.cfg.StateDir)
	await("state_dir on a does not work")
	must.OK(t, os.RemoveAll(obstacle))
	await("resolved: state_dir on a does not work")
	blockProbe(p.hosts["a"].daemon.cfg.RunDir)
	await("run_dir on a does not work")
}

// TestTimeLost: the time that a VM without a guest agent has lost is known, also after a takeover.
func TestTimeLost(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.start("a")
	p.start("b")
	p.protected("a", "b")
	a, b := p.hosts["a"].daemon, p.hosts["b"].daemon
	must.OK(t, a.roster.Driver("g").Ask(t.Context(), pair.Ask{Op: pair.OpPause}))
	time.Sleep(200 * time.Millisecond) // the pause that is measured
	must.OK(t, a.roster.Driver("g").Ask(t.Context(), pair.Ask{Op: pair.OpCont}))
	lost := p.await("a", "the lost time", func(st api.PairStatus) bool { return st.TimeLostMS >= 200 }).TimeLostMS
	p.await("a", "the checkpoint after the pause", func(st api.PairStatus) bool { return st.Checkpoints.Count > 0 && st.State == "protected" })
	sent := time.Now()
	a.sendFacts("b")
	p.await("b", "the facts of a", func(st api.PairStatus) bool {
		e := b.peers.Peer("a")
		return e != nil && e.Updated.After(sent) && st.TimeLostMS == 0
	})
	p.QEMU("a").Die("killed")
	p.await("b", "the lost time after the takeover", func(st api.PairStatus) bool { return st.TimeLostMS >= lost })
}

func TestPausedByDisk(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ role, stopped, want string }{
		{"speaker", "paused", "no space; paused"}, {"speaker", "", ""}, {"secondary", "paused", ""},
	} {
		st := api.PairStatus{Role: c.role, VM: &api.VMStatus{}, Disks: &api.DiskStatus{Fault: &api.DiskFault{Text: "no space", Stopped: c.stopped}}}
		if got := pausedByDisk(&st); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
