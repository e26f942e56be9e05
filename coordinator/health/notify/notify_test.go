package notify

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"go.uber.org/goleak"

	"colod/coordinator/config"
	"colod/coordinator/health/notify/notifytest"
	"colod/coordinator/health/timeline"
	"colod/internal/test/must"
	"colod/internal/util/statefile"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestHeadings: the headings that messages name are in the page.
func TestHeadings(t *testing.T) {
	text, err := os.ReadFile("../../../docs/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	all := maps.Clone(wordings)
	all["booted"] = booted
	for kind, w := range all {
		if w.heading != "" && !strings.Contains(string(text), "\n### "+w.heading+"\n") {
			t.Errorf("%s: troubleshooting.md has no heading %q", kind, w.heading)
		}
	}
}

func TestTakeoverNamesTheFormerHost(t *testing.T) {
	for from, want := range map[string]string{"a": "host a", "": "another host"} {
		text := write("b", time.Time{}, []Event{{Event: TakenOver, VM: "web1", Host: "b", From: from}}).Text
		if !strings.Contains(text, "ran on "+want+".") || strings.Contains(text, "host "+want) {
			t.Errorf("from %q: %s", from, text)
		}
	}
}

// log is what a notifier writes.
type log struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *log) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	for began := time.Now(); !cond(); time.Sleep(5 * time.Millisecond) {
		if time.Since(began) > 30*time.Second {
			t.Fatalf("this did not come: %s", what)
		}
	}
}

// TestKept: a message that a receiver does not take waits, also over a restart; other ways and the
// look at the VMs do not wait for it.
func TestKept(t *testing.T) {
	dir := t.TempDir()
	g := atomic.Pointer[VM]{}
	g.Store(&VM{Name: "g", Condition: Unprotected, Primary: "a", Ours: true})
	out := &log{}
	start := func(mail config.Mail) *Notifier {
		return Start(Options{
			Config: &config.Notify{After: config.Duration(time.Second), Mail: mail, Command: []string{"sh", "-c", `echo "$COLOD_SUBJECT" >>"$0"`, dir + "/out"}},
			Host:   "a", StateDir: dir, Log: zerolog.New(out), Look: func() []VM { return []VM{*g.Load()} },
		})
	}
	lines := func() int {
		b, err := os.ReadFile(dir + "/out")
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			t.Fatal(err)
		}
		return strings.Count(string(b), "\n")
	}
	// nobody listens
	n := start(config.Mail{To: []string{"admin@example.org"}, Server: "127.0.0.1:1", TLS: "none"})
	eventually(t, "the command's message", func() bool { return lines() == 1 })
	var err error
	eventually(t, "the mail's problem", func() bool { err = n.Problems()["mail"](context.Background()); return err != nil })
	if !strings.Contains(err.Error(), "1 message(s) wait: ") || n.Problems()["command"](context.Background()) != nil {
		t.Errorf("problems: %v", err)
	}
	n.Close()

	s := &notifytest.MailServer{}
	listen(t, s)
	n = start(config.Mail{To: []string{"admin@example.org"}, Server: s.Addr, TLS: "none"})
	defer func() { n.Close() }()
	if got := <-s.Got; !strings.Contains(got, "Subject: colod: g is unprotected") {
		t.Errorf("after the restart: %s", got)
	}
	g.Store(&VM{Name: "g", Condition: Protected, Primary: "a", Ours: true})
	if got := <-s.Got; !strings.Contains(got, "Subject: colod: g is protected again") {
		t.Errorf("the next mail: %s", got)
	}
	eventually(t, "the command's second message", func() bool { return lines() == 2 })
	tried, err := n.Test(t.Context())
	if err != nil || len(tried) != 2 || !tried[0].OK || !tried[1].OK {
		t.Errorf("test: %+v, %v", tried, err)
	}
	if got := <-s.Got; !strings.Contains(got, "Subject: colod: test message from host a") {
		t.Errorf("the test: %s", got)
	}
	if n := strings.Count(out.String(), "cannot be delivered"); n != 1 {
		t.Errorf("the log has %d failures:\n%s", n, out)
	}
}

// TestEachEventOnce: what happened before messages were set up is not sent, also with a state
// file without bookmarks. What happens later is sent once, also if colod is not running at its time.
func TestEachEventOnce(t *testing.T) {
	for _, earlier := range []any{nil, map[string]any{"told": map[string]any{"g": map[string]any{"condition": Protected, "primary": "b"}}}} {
		dir, g := t.TempDir(), VM{Name: "g", Condition: Protected, Primary: "a", Ours: true}
		if earlier != nil {
			must.OK(t, statefile.Write(dir+"/notify", fileKind, earlier))
		}
		// run lets a colod look at the VM once, and returns the messages of all so far.
		run := func() []waiting {
			var looks atomic.Int32
			n := Start(Options{
				Config: &config.Notify{After: config.Duration(time.Nanosecond), Command: []string{"false"}},
				Host:   "a", StateDir: dir, Log: zerolog.Nop(), Look: func() []VM { looks.Add(1); return []VM{g} },
			})
			eventually(t, "a second look", func() bool { return looks.Load() > 1 })
			n.Close()
			return n.waiting
		}
		happen(&g, time.Now(), timeline.Moved, timeline.HostLost)
		if got := run(); len(got) > 0 {
			t.Fatalf("history is sent: %+v", got)
		}
		happen(&g, time.Now(), timeline.Restarted, timeline.QEMUEnded)
		for range 2 {
			if got := run(); len(got) != 1 || !got[0].Message.Events[0].Booted || strings.Contains(got[0].Message.Text, "moved") {
				t.Fatalf("want one message about the restart: %+v", got)
			}
		}
	}
}

// TestCloseWithinAnAttempt: a message that its receiver has got while colod ends is not sent again
// after the restart.
func TestCloseWithinAnAttempt(t *testing.T) {
	dir := t.TempDir()
	must.OK(t, syscall.Mkfifo(dir+"/receiver", 0o600))
	o := Options{
		Config: &config.Notify{After: config.Duration(time.Second), Command: []string{"sh", "-c", `echo >"$0"; sleep 0.1`, dir + "/receiver"}},
		Host:   "a", StateDir: dir, Log: zerolog.Nop(),
		Look: func() []VM { return []VM{{Name: "g", Condition: Unprotected, Primary: "a", Ours: true}} },
	}
	n := Start(o)
	_, err := os.ReadFile(dir + "/receiver")
	n.Close()
	must.OK(t, err)
	var k kept
	must.OK(t, statefile.Read(n.file(), fileKind, &k))
	if len(k.Waiting) > 0 || len(k.Told) != 1 {
		t.Errorf("kept for the next start: %+v", k)
	}
}

// TestCommandLeavesAChild: the message counts as sent, although the child keeps the command's
// output open.
func TestCommandLeavesAChild(t *testing.T) {
	_, err := run(t.Context(), []string{"sh", "-c", "sleep 2 &"}, Message{})
	must.OK(t, err)
}

// TestRefusedMailbox: a mailbox that does not exist silences nobody else's mail, and a message that
// the server never takes holds up no other.
func TestRefusedMailbox(t *testing.T) {
	s := &notifytest.MailServer{Mood: func(session string) string {
		switch {
		case strings.HasSuffix(session, "RCPT TO:<gone@example.org>\r\n"):
			return "550 no such mailbox"
		case strings.HasSuffix(session, "\r\n.\r\n") && strings.Contains(session, "g is unprotected"):
			return "554 this looks like spam"
		}
		return ""
	}}
	listen(t, s)
	g := atomic.Pointer[VM]{}
	g.Store(&VM{Name: "g", Condition: Unprotected, Primary: "a", Ours: true})
	n := Start(Options{
		Config: &config.Notify{After: config.Duration(time.Second), Mail: config.Mail{To: []string{"gone@example.org", "admin@example.org"}, Server: s.Addr, TLS: "none"}},
		Host:   "a", StateDir: t.TempDir(), Log: zerolog.Nop(), Look: func() []VM { return []VM{*g.Load()} },
	})
	defer n.Close()
	problem := func() string {
		if err := n.Problems()["mail"](context.Background()); err != nil {
			return err.Error()
		}
		return ""
	}
	eventually(t, "the refusal", func() bool {
		return strings.Contains(problem(), "1 message(s) wait: ") && strings.Contains(problem(), "554")
	})
	g.Store(&VM{Name: "g", Condition: Protected, Primary: "a", Ours: true})
	if got := <-s.Got; !strings.Contains(got, "Subject: colod: g is protected again") || !strings.Contains(got, "RCPT TO:<admin@example.org>") {
		t.Errorf("the next mail: %s", got)
	}
	eventually(t, "the mailbox's problem", func() bool { return strings.Contains(problem(), "refuses the recipient gone@example.org: 550") })
}

// TestCutOff: a host that was cut off from all others and from its receivers does not say
// afterwards that nobody served the VMs.
func TestCutOff(t *testing.T) {
	var vms atomic.Pointer[[]VM]
	see := func(c Condition, primary string, ours bool) {
		vms.Store(&[]VM{{Name: "g", Condition: c, Primary: primary, Ours: ours}, {Name: "h", Condition: c, Primary: primary, Ours: ours}})
	}
	see(NotServed, "a", true)
	n := Start(Options{
		Config: &config.Notify{After: config.Duration(time.Second), Mail: config.Mail{To: []string{"admin@example.org"}, Server: "127.0.0.1:1", TLS: "none"}},
		Host:   "a", StateDir: t.TempDir(), Log: zerolog.Nop(), Look: func() []VM { return *vms.Load() },
	})
	defer n.Close()
	queued := func() int {
		n.mu.Lock()
		defer n.mu.Unlock()
		return len(n.waiting)
	}
	eventually(t, "a message that waits", func() bool { return queued() == 1 })
	if told := n.Told(); len(told) != 0 {
		t.Errorf("others are to believe %v, which nobody has got", told)
	}
	see(Unprotected, "b", false)
	eventually(t, "the message's end", func() bool { return queued() == 0 })
	by := Told{Condition: Unprotected, At: time.Now().Add(-time.Hour)}
	n.Heard(map[string]Told{"g": by})
	if got := n.Told()["g"]; got != by {
		t.Errorf("%+v counts, not what b has told", got)
	}
}
