package session

import (
	"bytes"
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/peer"
	"colod/internal/test/must"
	"colod/qmp/relay"
)

// TestCheckpointThatArrivedWhole: at a takeover in the middle of a checkpoint the data path has to
// know from which state the VM continues.
func TestCheckpointThatArrivedWhole(t *testing.T) {
	s, err := New("s-1", "b")
	must.OK(t, err)
	defer s.End(func() {})
	if n, _ := s.Untold(); n != 0 || s.Quiet() {
		t.Error("a session without a relay")
	}
	r := &platformtest.Relay{Now: relay.Stats{Phase: relay.Idle}}
	s.SetRelay(r)
	at := time.Unix(100, 0)
	resumed := func() { at = at.Add(time.Second); s.TellResumed(at) }
	expect := func(what string, untold, quiet bool) {
		t.Helper()
		if n, told := s.Untold(); n > 0 != untold || n > 1 || s.Quiet() != quiet || at != time.Unix(100, 0) && !told.Equal(at) {
			t.Errorf("%s: %d untold since %v, quiet %v, want %v, %v, %v", what, n, told, s.Quiet(), untold, at, quiet)
		}
	}
	expect("before any checkpoint", false, true)
	s.TellStopped()
	r.Now.Phase = relay.Transferring
	expect("the state is on its way", false, false)
	r.Now.Phase = relay.Loading
	expect("the state is there, the guest is not told to run yet", true, false)
	resumed()
	expect("the guest runs, the stream has not said so yet", false, false)
	r.Now = relay.Stats{Phase: relay.Idle, Checkpoints: 1}
	expect("all is said", false, true)
	s.TellStopped()
	resumed() // an operator's stop and cont
	expect("an operator's pause", false, true)
	r.Now.Checkpoints = 2
	expect("a checkpoint whose RESUME was not read", true, false)

	// The stream's words are read late: RESUME is here before the word that the state was received.
	r.Now = relay.Stats{Phase: relay.Idle, Checkpoints: 2}
	s.TellStopped()
	r.Now.Phase = relay.Transferring
	resumed()
	expect("the guest runs, and the stream is behind", false, false)
	r.Now = relay.Stats{Phase: relay.Idle, Checkpoints: 3}
	expect("the stream has caught up", false, true)
	s.TellStopped()
	r.Now.Phase = relay.Transferring
	expect("the primary dies before the next state is there", false, false)

	// The events are handled late: the relay has seen the whole checkpoint before its STOP is told.
	load := func(n uint64) {
		r.Now = relay.Stats{Phase: relay.Idle, Checkpoints: n, Last: relay.Checkpoint{N: n, Begin: at.Add(time.Millisecond), Stop: time.Millisecond}}
	}
	load(4)
	resumed()
	load(5)
	s.TellStopped()
	expect("a takeover between a late STOP and its RESUME", true, false)
	r.Now.Phase = relay.Transferring
	resumed()
	expect("a late RESUME, while the next state is on its way", false, false)
	r.Now.Phase = relay.Loading
	expect("that state is there, and its STOP is not told", true, false)
}

func TestStateGreeting(t *testing.T) {
	s, err := New("s-1", "b")
	must.OK(t, err)
	defer s.End(func() {})
	good := Greeting{VM: "g", session: "s-1", token: s.token(peer.ClassState)}
	var b bytes.Buffer
	must.OK(t, good.write(&b))
	b.WriteString("state follows")
	got, err := ReadGreeting(&b)
	if err != nil || *got != good || b.String() != "state follows" {
		t.Fatalf("%+v, %v, rest %q", got, err, b.String())
	}
	o := Streams{VMConfig: &config.Pair{Name: "g", State: config.State{Encryption: "plain"}}}
	check := func(g *Greeting) error { return o.check(s, peer.ClassState, &Stream{Plain: true, Greeting: g}) }
	must.OK(t, check(got))
	for want, g := range map[string]Greeting{
		`session "s-2" of VM "g"`: {VM: "g", session: "s-2", token: s.token(peer.ClassState)},
		`session "s-1" of VM "h"`: {VM: "h", session: "s-1", token: s.token(peer.ClassState)},
		"the token is wrong":      {VM: "g", session: "s-1"},
	} {
		if err := check(&g); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", g, err)
		}
	}
	for _, text := range []string{"", "\x01", "\x00\x01x", "\xff\xffx", "\x01\x01gs", "\x01\x01gs" + strings.Repeat("t", 31)} {
		if _, err := ReadGreeting(strings.NewReader(text)); err == nil {
			t.Errorf("%q is taken for a greeting", text)
		}
	}
	if k := s.DigestKey(); bytes.Equal(k[:], good.token[:16]) || bytes.Equal(k[:], s.secret[:16]) {
		t.Error("the keys are not independent")
	}
	if _, err := Of("s-1", "a", "xyz"); err == nil {
		t.Error("a bad secret is accepted")
	}
	if other, err := Of("s-1", "a", s.Secret()); err != nil || other.secret != s.secret {
		t.Errorf("secret changed: %v", err)
	}
}

func TestStateAnswer(t *testing.T) {
	for _, refusal := range []string{"", "no", strings.Repeat("x", 1000)} {
		c, srv := net.Pipe()
		go func() {
			if _, err := ReadGreeting(srv); err != nil {
				t.Error(err)
			}
			var err error
			if refusal != "" {
				err = context.DeadlineExceeded
			}
			if werr := writeAnswer(srv, err); werr != nil {
				t.Error(werr)
			}
		}()
		err := greet(c, &Greeting{VM: "g", session: "s"}, 10*time.Second)
		if (err != nil) != (refusal != "") || err != nil && !strings.Contains(err.Error(), "the other host refused: context deadline") {
			t.Errorf("%q: %v", refusal, err)
		}
		c.Close()
		srv.Close()
	}
}

// TestRememberedPages: what both hosts remember of the VM's memory follows the size of the VM that
// runs, which may have another size than the configuration here says.
func TestRememberedPages(t *testing.T) {
	o := Streams{VMConfig: &config.Pair{VM: config.VM{Memory: 1 << 30}}}
	if n := o.pages(&Session{Ctx: t.Context()}, 2<<30); n != 2<<30/16/4096 {
		t.Errorf("%d pages for a guest of 2 GiB", n)
	}
}
