package e2e

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/health/notify"
	"colod/coordinator/health/notify/notifytest"
	"colod/coordinator/health/timeline"
	"colod/deploy/lab"
	"colod/internal/test/must"
)

// TestMessages: a host dies, its VM is taken over, the host comes back, and then its network
// fails for some seconds. Mail, a webhook and a command get the takeover and the new protection
// once each, and nothing else. A receiver that was down gets its message later. At last both hosts
// lose power, which the webhook and the banner report.
func TestMessages(t *testing.T) {
	beside(t)
	l := up(t, "messages", lab.Options{Witness: "etcd", Timeout: 3 * time.Second})
	defer func() {
		if t.Failed() {
			t.Log(l.Logs(60))
		}
	}()
	r := receive(t, l)
	before := status(t, l)
	lost, survivor := before.Speaker, before.Standby

	r.stop("mail")
	fault(t, l, lab.KillHost, lost)
	r.await(1, "command", "webhook")
	r.start("mail")
	r.await(1, "mail")

	r.stop("webhook")
	fault(t, l, lab.Heal, "")
	again(t, l)
	r.await(2, "command", "mail")
	r.start("webhook")
	r.await(2, "webhook")

	fault(t, l, lab.Isolate, lost)
	for began := time.Now(); status(t, l).Protected(); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatalf("node %s has no network, and the guest is still protected", lost)
		}
	}
	fault(t, l, lab.Heal, "")
	again(t, l)

	sent := r.got("command")
	want := []struct {
		event notify.Event
		text  []string // what a person needs
	}{
		{
			notify.Event{Event: notify.TakenOver, VM: before.Pair, Host: survivor, From: lost, Condition: notify.Unprotected},
			[]string{
				"Host " + survivor + " has taken over the VM guest. Before that, it ran on host " + lost, "unprotected until another host has a copy",
				"Reason: guest moved to host " + survivor, "because host " + lost + " stopped answering",
				"Clients: They keep their connections", "What to do: ", "check host " + lost,
			},
		},
		{
			notify.Event{Event: string(notify.Protected), VM: before.Pair, Host: survivor, Condition: notify.Protected},
			[]string{"guest is protected again", "runs on host " + survivor, "What to do: Nothing."},
		},
	}
	if len(sent) != len(want) {
		t.Fatalf("%d messages instead of %d: %+v", len(sent), len(want), sent)
	}
	for i, m := range sent {
		t.Logf("%s\n%s", m.Subject, m.Text)
		if len(m.Events) != 1 {
			t.Fatalf("message %d has %d events: %+v", i, len(m.Events), m.Events)
		}
		e := m.Events[0]
		if e.Verdict == nil || !strings.Contains(m.Text, "State: "+e.Verdict.Word) {
			t.Errorf("message %d does not show its verdict %+v", i, e.Verdict)
		}
		e.Reason, e.Since, e.Verdict = "", time.Time{}, nil
		if e != want[i].event {
			t.Errorf("message %d is about %+v, want %+v", i, e, want[i].event)
		}
		for _, words := range want[i].text {
			if !strings.Contains(m.Text, words) {
				t.Errorf("message %d lacks %q", i, words)
			}
		}
	}
	for _, way := range []string{"mail", "webhook"} {
		same := func(a, b notify.Message) bool { return a.ID == b.ID && a.Subject == b.Subject && a.Text == b.Text }
		if got := r.got(way); !slices.EqualFunc(got, sent, same) {
			t.Errorf("%s got %+v, and the command %+v", way, got, sent)
		}
	}
	checkPowerFailureIsReported(t, l, r)
}

func checkPowerFailureIsReported(t *testing.T, l *lab.Lab, r *receivers) {
	hosts, known := lab.Hosts[:], len(r.got("webhook"))
	powerOff(t, l, hosts)
	for _, host := range hosts {
		fault(t, l, lab.Heal, host)
	}
	var m notify.Message
	for len(m.Events) == 0 || m.Events[0].Condition == notify.NotServed { // a slow start is reported too
		known++
		r.await(known, "webhook")
		m = r.got("webhook")[known-1]
		t.Logf("%s\n%s", m.Subject, m.Text)
	}
	if e := m.Events[0]; !e.Booted || !strings.Contains(m.Subject, "guest was down") || !strings.Contains(e.Reason, "It was down for") {
		t.Errorf("the message after the power failure is about %+v", e)
	}
	resp, err := api.NewClient(l.Socket(m.Host)).Open(t.Context(), http.MethodGet, timeline.Route, nil)
	must.OK(t, err)
	defer resp.Body.Close()
	var list timeline.List
	must.OK(t, json.NewDecoder(resp.Body).Decode(&list))
	t.Logf("the banner: %+v", list.LastOutage)
	if len(list.LastOutage) != 1 || list.LastOutage[0].Sentence(time.Local) != m.Events[0].Reason {
		t.Error("the banner differs from the message")
	}
}

// receivers get the messages of a lab's hosts in the three ways that colod has: a mail server and a
// web server beside the clients, and a command that writes a file.
type receivers struct {
	t         *testing.T
	l         *lab.Lab
	file      string
	mail      notifytest.MailServer
	listeners map[string]net.Listener // of the servers that are up

	mu     sync.Mutex
	mails  []notify.Message
	posted []notify.Message
}

var receiverPorts = map[string]int{"mail": 25, "webhook": 80}

// receive starts the receivers, and returns when both hosts know them and the VM is protected.
func receive(t *testing.T, l *lab.Lab) *receivers {
	t.Helper()
	r := &receivers{t: t, l: l, file: filepath.Join(l.Dir(), "messages"), listeners: map[string]net.Listener{}}
	t.Cleanup(func() {
		for _, listener := range r.listeners {
			listener.Close()
		}
	})
	r.start("mail")
	r.start("webhook")
	settings := fmt.Sprintf(`
notify:
  ignore: [ColodRolesChanged, ColodGuestClockBehind, ColodStandsStill, ColodSlowRelease, ColodStorageLow] # true of this story, or of a slow machine
  mail: {to: [admin@example.org], server: "%[1]s:%[2]d", tls: none}
  webhook: {url: "http://%[1]s:%[3]d/colod"}
  command: [sh, -c, 'printf "%%s\n" "$COLOD_JSON" >>"$0"', %[4]q]
`, lab.ClientIPv4, receiverPorts["mail"], receiverPorts["webhook"], r.file)
	for i, host := range lab.Hosts {
		// The hosts reach the receivers as hosts reach a site's servers: with an address on the
		// bridge.
		if out, err := l.Command(t.Context(), host, "ip", "addr", "add", fmt.Sprintf("192.0.2.%d/24", 201+i), "dev", lab.Bridge).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		config := filepath.Join(l.Dir(), host, "colod.yaml")
		if err := os.WriteFile(config, []byte(readFile(config)+settings), 0o644); err != nil {
			t.Fatal(err)
		}
		before := status(t, l)
		fault(t, l, lab.RestartColod, host)
		awaitPrimary(t, l, before) // a restart is noticed a moment later
		again(t, l)
	}
	return r
}

// start lets a server answer.
func (r *receivers) start(way string) {
	r.t.Helper()
	if err := r.l.In(lab.Client, func() (err error) {
		r.listeners[way], err = net.Listen("tcp", fmt.Sprintf("%s:%d", lab.ClientIPv4, receiverPorts[way]))
		return err
	}); err != nil {
		r.t.Fatal(err)
	}
	if way == "mail" {
		r.mail.Start(r.listeners[way])
		return
	}
	go http.Serve(r.listeners[way], http.HandlerFunc(r.post)) // until the listener is closed
}

// stop refuses connections to a server.
func (r *receivers) stop(way string) {
	r.listeners[way].Close()
	delete(r.listeners, way)
}

func (r *receivers) post(w http.ResponseWriter, req *http.Request) {
	var m notify.Message
	if err := json.NewDecoder(req.Body).Decode(&m); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.posted = append(r.posted, m)
}

// got is what one of the receivers has got.
func (r *receivers) got(way string) []notify.Message {
	r.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	switch way {
	case "webhook":
		return slices.Clone(r.posted)
	case "mail":
		for len(r.mail.Got) > 0 {
			header, subject, text, err := notifytest.Letter(<-r.mail.Got)
			if err != nil {
				r.t.Fatal(err)
			}
			id := strings.TrimSuffix(strings.TrimPrefix(header.Get("Message-ID"), "<"), "@colod>")
			r.mails = append(r.mails, notify.Message{ID: id, Subject: subject, Text: text})
		}
		return slices.Clone(r.mails)
	}
	var all []notify.Message
	b, err := os.ReadFile(r.file)
	if err != nil && !os.IsNotExist(err) {
		r.t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		var m notify.Message
		if err := json.Unmarshal([]byte(line), &m); err != nil {
			r.t.Fatalf("%v: %s", err, line)
		}
		all = append(all, m)
	}
	return all
}

// await returns when receivers have got so many messages.
func (r *receivers) await(n int, ways ...string) {
	r.t.Helper()
	for _, way := range ways {
		for began := time.Now(); len(r.got(way)) < n; time.Sleep(100 * time.Millisecond) {
			if time.Since(began) > 4*time.Minute {
				r.t.Fatalf("%s has not got message %d: %+v", way, n, r.got(way))
			}
		}
	}
}
