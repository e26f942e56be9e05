package coordinator

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/notify"
	"colod/coordinator/pair"
	"colod/internal/test/must"
)

// TestMessages: the loss of a node gives one message, from the other one, and its return another one.
// It runs alone, because a first copy that takes over 2 s is rightly reported too.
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
	start := func(name string) {
		p.PairYAML = fmt.Sprintf("notify: {after: 2s, webhook: {url: %q}}\n", server.URL)
		p.start(name)
		p.PairYAML = ""
	}
	start("a")
	start("b")
	p.protected("a", "b")
	for _, n := range p.nodes {
		a, err := n.client.TestNotify(t.Context())
		if err != nil || len(a.Tried) != 1 || !a.Tried[0].OK || a.Tried[0].Way != "webhook" {
			t.Fatalf("test on %s: %+v, %v", n.name, a, err)
		}
		if m := <-got; m.Node != n.name || len(m.Events) != 0 {
			t.Errorf("test message %+v", m)
		}
	}
	next := func(kind, node, reason string) {
		t.Helper()
		select {
		case m := <-got:
			if len(m.Events) != 1 || m.Events[0].Event != kind || m.Events[0].Node != node || m.Events[0].Guest != "g" || m.Node != "b" || !strings.Contains(m.Events[0].Reason, reason) {
				t.Fatalf("got %+v, want %s from b, since %q", m, kind, reason)
			}
			if v := m.Events[0].Verdict; v == nil || !strings.Contains(m.Text, "\nState: "+v.Word+". "+v.Why) {
				t.Errorf("the message lacks the verdict %+v:\n%s", v, m.Text)
			}
		case <-time.After(patience):
			t.Fatalf("no message %s; log of b:\n%s", kind, p.nodes["b"].log)
		}
	}
	p.crash("a")
	next("taken_over", "b", "a is lost: ")
	start("a")
	p.protected("b", "a")
	next("protected", "b", "protected by a")
	p.nodes["a"].stop(t)
	p.nodes["b"].stop(t)
	if len(got) > 0 {
		t.Errorf("one message too many: %+v", <-got)
	}
}

// TestAlertMessages: a fault that harms no guest yet is reported, and so is its end.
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
	p.PairYAML = fmt.Sprintf("notify: {after: 1s, webhook: {url: %q}}\n", server.URL)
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
				t.Fatalf("no message %q; log:\n%s", subject, p.nodes["a"].log)
			}
		}
	}
	blockProbe := func(dir string) string {
		path := filepath.Join(dir, ".writable") // the node's own file has this name during each probe
		must.Come(t, "a folder at "+path, func() bool { return os.MkdirAll(path+"/x", 0o700) == nil })
		return path
	}
	obstacle := blockProbe(p.nodes["a"].node.cfg.StateDir)
	await("state_dir on a does not work")
	must.OK(t, os.RemoveAll(obstacle))
	await("resolved: state_dir on a does not work")
	blockProbe(p.nodes["a"].node.cfg.RunDir)
	await("run_dir on a does not work")
}

// TestTimeLost: the time that a guest without an agent has lost is known, also after a takeover.
func TestTimeLost(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.start("a")
	p.start("b")
	p.protected("a", "b")
	a, b := p.nodes["a"].node, p.nodes["b"].node
	must.OK(t, a.Driver("g").Ask(t.Context(), pair.Ask{Op: pair.OpPause}))
	time.Sleep(200 * time.Millisecond) // the pause that is measured
	must.OK(t, a.Driver("g").Ask(t.Context(), pair.Ask{Op: pair.OpCont}))
	lost := p.await("a", "the lost time", func(st api.PairStatus) bool { return st.TimeLostMS >= 200 }).TimeLostMS
	p.await("a", "the checkpoint after the pause", func(st api.PairStatus) bool { return st.Checkpoints.Count > 0 && st.State == "protected" })
	b.mu.Lock()
	b.others["a"].entry = nil
	b.mu.Unlock()
	a.sendFacts("b")
	p.await("b", "the facts of a", func(st api.PairStatus) bool { return b.Peer("a") != nil && st.TimeLostMS == 0 })
	p.VM("a").Die("killed")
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
