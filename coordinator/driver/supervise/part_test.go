package supervise

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/internal/certs"
)

// watched has one part watched in simulated time, whose check returns what err holds; log is what
// was written.
func watched(t *testing.T, p Part, fn func(t *testing.T, s *Supervisor, err *atomic.Pointer[error], log *strings.Builder)) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		var err atomic.Pointer[error]
		s := Start(zerolog.New(&log).Level(zerolog.InfoLevel))
		defer s.Close()
		if p.Check == nil {
			p.Check = func(context.Context) error {
				if e := err.Load(); e != nil {
					return *e
				}
				return nil
			}
		}
		end := s.Add(p)
		fn(t, s, &err, &log)
		synctest.Wait()
		end()
		end()
		if len(s.Status()) != 0 {
			t.Error("it is still there")
		}
	})
}

func is(t *testing.T, s *Supervisor, state State, reason string) api.SupervisedPart {
	t.Helper()
	synctest.Wait()
	st := s.Status()[0]
	if st.State != string(state) || st.Reason != reason {
		t.Errorf("%+v, want %s: %s", st, state, reason)
	}
	return st
}

// TestStates: a part fails after enough bad results in a row, and one good result is enough to be
// well.
func TestStates(t *testing.T) {
	watched(t, Part{Name: "vm", Every: time.Second, Limit: time.Second, FailAfter: 3}, func(t *testing.T, s *Supervisor, err *atomic.Pointer[error], log *strings.Builder) {
		is(t, s, OK, "")
		bad := errors.New("it is dead")
		for range 2 {
			err.Store(&bad)
			time.Sleep(time.Second)
			is(t, s, Suspect, "it is dead")
			time.Sleep(time.Second)
			is(t, s, Suspect, "it is dead")
			time.Sleep(time.Second)
			if st := is(t, s, Failed, "it is dead"); st.Since != time.Now() || st.Actions != 0 {
				t.Errorf("%+v", st)
			}
			err.Store(nil)
			time.Sleep(time.Second)
			is(t, s, OK, "")
		}
		s.Restarted()
		m := s.Sample()
		if n, ok := m.Failures["path"]; n != 0 || !ok || m.Failures["vm"] != 2 || m.Parts["ok"] != 1 || len(m.Parts) != 4 || m.HeartbeatRestarts != 1 {
			t.Errorf("%+v", m)
		}
		if strings.Count(log.String(), "supervised part is failed: it is dead") != 2 || strings.Count(log.String(), "supervised part is ok") != 2 {
			t.Error(log)
		}
	})
	if n := (*Supervisor)(nil).Sample(); len(n.Failures) != 0 {
		t.Errorf("without supervision: %+v", n)
	}
}

// TestTell: a failure is told at once and again while it lasts, and one that follows soon after a
// pause.
func TestTell(t *testing.T) {
	var told []string
	start := time.Time{}
	tell := func(reason string) { told = append(told, fmt.Sprint(time.Since(start), " ", reason)) }
	watched(t, Part{Name: "vm", Every: time.Second, Limit: time.Second, Again: 3 * time.Second, Tell: tell}, func(t *testing.T, s *Supervisor, err *atomic.Pointer[error], log *strings.Builder) {
		doubt, sure := errors.New("slow"), fmt.Errorf("look: %w", Certain(errors.New("gone")))
		err.Store(&doubt)
		time.Sleep(time.Minute + time.Second/2) // between two checks
		is(t, s, Suspect, "slow")               // for ever, unless there is no doubt
		fail := func(want ...string) {
			t.Helper()
			told, start = nil, time.Now()
			err.Store(&sure)
			time.Sleep(5 * time.Second)
			is(t, s, Failed, "look: gone")
			err.Store(nil)
			time.Sleep(time.Second)
			if got := strings.Join(told, ", "); got != strings.Join(want, ", ") {
				t.Errorf("told %s, want %s", got, want)
			}
		}
		fail("500ms look: gone", "3.5s look: gone")
		fail("3.5s look: gone")
		time.Sleep(2 * memory)
		fail("500ms look: gone", "3.5s look: gone")
		if st := is(t, s, OK, ""); st.Actions != 5 || st.Last != "tell the pair: done" || s.Sample().Actions["vm"] != 5 {
			t.Errorf("%+v", st)
		}
		if acts, ends := strings.Count(log.String(), "supervision acts"), strings.Count(log.String(), "supervised part is ok"); acts != 3 || ends != 3 {
			t.Errorf("of 3 failures the log has %d times that something is done about them, and %d times their end:\n%s", acts, ends, log)
		}
	})
}

// TestHangingCheck: a check that does not return is bad for as long as it hangs, and is not called
// a second time meanwhile.
func TestHangingCheck(t *testing.T) {
	var running, most atomic.Int32
	var free chan struct{}
	hang := func(context.Context) error {
		most.Store(max(most.Load(), running.Add(1)))
		defer running.Add(-1)
		<-free
		return nil
	}
	synctest.Test(t, func(t *testing.T) {
		free = make(chan struct{})
		s := Start(zerolog.Nop())
		defer s.Close()
		s.Check("p", time.Second, 500*time.Millisecond, 3, hang)
		s.Check("p", time.Second, time.Second, 3, hang) // there is one of this name
		time.Sleep(time.Minute)
		is(t, s, Failed, "its check has not returned for 500ms")
		close(free)
		time.Sleep(time.Second)
		is(t, s, OK, "")
	})
	if most.Load() != 1 {
		t.Errorf("%d checks at a time", most.Load())
	}
}

// TestErrorDuringCheck: a check that began before a use of the part failed says nothing about the
// part as it is now. Only the next check ends the failure.
func TestErrorDuringCheck(t *testing.T) {
	check := func(context.Context) error {
		time.Sleep(time.Second)
		return nil
	}
	watched(t, Part{Name: "p", Every: time.Minute, Limit: 2 * time.Second, Check: check}, func(t *testing.T, s *Supervisor, _ *atomic.Pointer[error], _ *strings.Builder) {
		time.Sleep(500 * time.Millisecond)
		s.Recheck("p", errors.New("nobody answers"))
		time.Sleep(time.Second)
		is(t, s, Failed, "nobody answers")
		time.Sleep(time.Second)
		is(t, s, OK, "")
	})
}

// TestContext: a check that heeds its context fails with its own words.
func TestContext(t *testing.T) {
	check := func(ctx context.Context) error {
		<-ctx.Done()
		return errors.New("nobody answers")
	}
	watched(t, Part{Name: "p", Every: time.Second, Limit: time.Second, FailAfter: 3, Check: check}, func(t *testing.T, s *Supervisor, _ *atomic.Pointer[error], _ *strings.Builder) {
		time.Sleep(10 * time.Second)
		is(t, s, Failed, "nobody answers")
	})
}

// TestExpiring: the status knows an expiring certificate by the type of the error, not by its
// words.
func TestExpiring(t *testing.T) {
	watched(t, Part{Name: PartCertificate, Every: time.Second, Limit: time.Second}, func(t *testing.T, s *Supervisor, err *atomic.Pointer[error], _ *strings.Builder) {
		for want, cause := range map[bool]error{
			true:  certs.ExpiryError{Err: errors.New("it ends soon")},
			false: errors.New("open /etc/expires-2030/a.pem: permission denied"),
		} {
			failure := Certain(cause)
			err.Store(&failure)
			time.Sleep(time.Minute)
			if got := s.Status()[0]; got.Expiring != want {
				t.Errorf("%v: %+v", cause, got)
			}
		}
	})
}
