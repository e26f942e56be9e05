package coordinator

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/health/timeline"
	"colod/coordinator/pair"
	"colod/internal/test/must"
)

// story follows the timeline of a test's hosts.
type story struct {
	*testPair
	told int // entries that were expected so far
}

func (s *story) list(host string) (list timeline.List) {
	resp, err := s.hosts[host].client.Open(s.T.Context(), http.MethodGet, timeline.Route, nil)
	if err == nil { // else the host is still starting
		defer resp.Body.Close()
		must.OK(s.T, json.NewDecoder(resp.Body).Decode(&list))
	}
	// Copies to a host that is still starting may fail. No step of these tests causes that.
	list.Entries = slices.DeleteFunc(list.Entries, func(e timeline.Entry) bool { return e.Kind == timeline.CopyFailed })
	return list
}

var measuredWait = regexp.MustCompile(`(less than )?[0-9.]+ s\b`)

// expect waits until the hosts have the same list, and exactly these sentences are new in it.
func (s *story) expect(hosts string, want ...string) {
	s.T.Helper()
	var got []string
	for began := time.Now(); time.Since(began) < patience; time.Sleep(10 * time.Millisecond) {
		first, last := s.list(hosts[:1]), s.list(hosts[len(hosts)-1:])
		got = nil
		for _, e := range first.Entries[min(s.told, len(first.Entries)):] {
			got = append(got, measuredWait.ReplaceAllString(e.What+e.Rest, "N s"))
		}
		if reflect.DeepEqual(got, want) && len(first.Entries) >= s.told && reflect.DeepEqual(first, last) {
			s.told += len(want)
			return
		}
	}
	s.T.Fatalf("the hosts %s differ, or have:\n%s\nwant:\n%s", hosts, strings.Join(got, "\n"), strings.Join(want, "\n"))
}

// awaitHeartbeat waits for a new one. A host's loss has the time of its last heartbeat, so without
// one it would be listed before the entries that were just made.
func (s *story) awaitHeartbeat(host, from string) {
	began := time.Now()
	must.Come(s.T, "a heartbeat of "+from, func() bool {
		waited := time.Since(began)
		heard := s.hosts[host].daemon.peers.Paths(from)[0].LastHeard
		return heard >= 0 && heard < waited
	})
}

func (s *story) ask(host string, op pair.Op) {
	s.T.Helper()
	_, err := s.hosts[host].client.Ask(s.T.Context(), "g", op, -1)
	must.OK(s.T, err)
}

func TestTimelineOfOperations(t *testing.T) {
	t.Parallel()
	s := &story{testPair: newProtectedPair(t)}
	s.expect("ab", "g started on host a.", "g is protected by host b.")
	s.ask("b", pair.OpSwitchover)
	s.expect("ab", "g moved to host b on request. Clients waited N s. Connections stayed open.", "g is protected by host a.")
	s.protected("b", "a")
	s.ask("b", pair.OpFailover)
	s.expect("ab", "g moved to host a on request. Clients waited N s. Connections stayed open.", "g is protected by host b.")
	s.protected("a", "b")
	s.ask("b", pair.OpPause)
	s.ask("a", pair.OpCont)
	s.expect("ab", "g was paused.", "g was resumed.")
	s.ask("a", pair.OpReboot)
	s.expect("ab", "g was reset on request.")
	_, err := s.hosts["b"].client.Restart(t.Context(), "g")
	must.OK(t, err)
	s.expect("ab", "g was restarted on request. It was down for N s.", "g is protected by host b.")
	s.protected("a", "b")
	s.QEMU("a").PowerOff()
	s.expect("ab", "g was shut down by its own operating system.")
	s.awaitState("b", "stopped", "none")
	_, err = s.hosts["a"].client.ChangeSite(t.Context(), api.SiteChange{Pair: "g", Set: map[string]string{"vm.grace": "41s"}})
	must.OK(t, err)
	s.expect("ab", "The settings of g were changed: vm.grace=41s.")
	if got := s.list("a").LastTakeover; got != nil {
		t.Errorf("a move on request counts as a takeover: %+v", got)
	}
}

// Both copies react to the power button, and the secondary may be the first to end.
func TestTimelineOfARestartWhoseSecondaryEndsFirst(t *testing.T) {
	t.Parallel()
	for name, restart := range map[string]func(*restarting){"reboot": (*restarting).reboot, "set": func(r *restarting) { r.restart("a", api.OpRequest{Grace: "1m"}) }} {
		t.Run(name, func(t *testing.T) {
			r := newRestarting(t, protectedVM)
			s := &story{testPair: r.testPair}
			s.expect("ab", "g started on host a.", "g is protected by host b.")
			r.holdAfter(pressed, func() { restart(r) })
			r.hosts["b"].plat.FailLaunches(errors.New("not before the restart"))
			r.QEMU("b").PowerOff()
			r.await("a", "the end of the secondary", func(s api.PairStatus) bool { return s.State == "solo" })
			r.release()
			must.OK(t, <-r.done)
			r.hosts["b"].plat.FailLaunches(nil)
			s.expect("ab", "g was restarted on request. It was down for N s.", "g is protected by host b.")
		})
	}
}

func TestTimelineOfFaults(t *testing.T) {
	t.Parallel()
	s := &story{testPair: newTestPair(t)}
	s.bare = true
	s.start("a")
	s.start("b")
	s.protected("a", "b")
	s.expect("ab", "g started on host a.", "g is protected by host b.")
	s.QEMU("a").Die("signal: killed")
	s.expect("ab", "g moved to host b, because its QEMU on host a ended unexpectedly. Clients waited N s. Connections stayed open.", "g is protected by host a.")
	s.protected("b", "a")

	// The survivor tells of the takeover, and the host that returns gets that sentence.
	s.awaitHeartbeat("a", "b")
	s.crash("b")
	s.expect("a", "Host b stopped answering.", "g moved to host a, because host b stopped answering. Clients waited N s. Connections stayed open.")
	s.QEMU("a").Die("signal: killed")
	s.expect("a", "g was restarted on host a, because its QEMU on host a ended unexpectedly.")
	s.start("b")
	s.expect("ab", "Host b is back. It was away for N s.", "g is protected by host b.")
	s.protected("a", "b")
	if got := s.list("b").LastTakeover; got == nil || got.Cause != timeline.HostLost || got.WaitedMS == 0 {
		t.Errorf("the last takeover is %+v", got)
	}

	// A host that has lost its list gets all of it, and keeps it without the other host.
	s.hosts["b"].stop(t)
	s.expect("a", "colod was stopped on host b on request.", "g runs unprotected, because colod was stopped on host b.")
	must.OK(t, os.RemoveAll(filepath.Join(s.hosts["b"].cfg.StateDir, "events")))
	s.start("b")
	s.expect("ab", "Host b is back. It was away for N s.", "g is protected by host b.")
	s.protected("a", "b")
	s.hosts["a"].stop(t)
	s.expect("b", "colod was stopped on host a on request.", "g runs unprotected, because colod was stopped on host a.")
	s.hosts["b"].stop(t)
	s.start("b")
	s.expect("b", "colod was stopped on host b on request.", "Host b is back. It was away for N s.")
}

func TestTimelineOfOtherCauses(t *testing.T) {
	t.Parallel()
	s := &story{testPair: newTestPair(t)}
	s.bare = true
	s.start("a")
	s.start("b")
	s.protected("a", "b")
	s.expect("ab", "g started on host a.", "g is protected by host b.")
	s.awaitHeartbeat("a", "b")
	s.crash("b")
	s.expect("a", "Host b stopped answering.", "g lost its protection, because host b stopped answering. Clients waited N s.")
	s.start("b")
	s.expect("ab", "Host b is back. It was away for N s.", "g is protected by host b.")
	s.protected("a", "b")
	s.QEMU("a").Halt("internal-error")
	s.expect("ab", "g moved to host b, because its copy on host a stopped responding. Connections stayed open.", "g is protected by host a.")
	s.protected("b", "a")
	must.OK(t, s.hosts["b"].daemon.HandOver(t.Context(), patience))
	s.expect("ab", "g moved to host a, because host b was being shut down. Clients waited N s. Connections stayed open.")
	s.ask("a", pair.OpDelete)
	s.expect("ab", "g was deleted.")
}

// countFaults returns colod_pair_faults_total of a host.
func (p *testPair) countFaults(host string) string {
	resp, err := p.hosts[host].client.Open(p.T.Context(), http.MethodGet, "/metrics", nil)
	must.OK(p.T, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must.OK(p.T, err)
	_, rest, _ := strings.Cut(string(text), `colod_pair_faults_total{pair="g"} `)
	count, _, _ := strings.Cut(rest, "\n")
	return count
}

func TestCrashAfterAFailedShutdownIsAFault(t *testing.T) {
	t.Parallel()
	r := newRestarting(t, unprotectedVM)
	r.mustSet("a", "g", "vm.grace", "1s")
	r.first.Lock()
	if _, err := r.hosts["a"].client.Do(t.Context(), "g", pair.OpStop, api.OpRequest{}); err == nil {
		t.Fatal("the shutdown has succeeded")
	}
	r.first.Die("signal: killed")
	r.await("a", "a fault", func(api.PairStatus) bool { return r.countFaults("a") == "1" })
}

// The VM ignores its power button. The kill is worth a warning, but no host has lost its copy.
func TestForcedRestartIsNoFault(t *testing.T) {
	t.Parallel()
	r := newRestarting(t, unprotectedVM)
	s := &story{testPair: r.testPair}
	r.first.Lock()
	r.restart("a", api.OpRequest{Grace: "1ms"})
	must.OK(t, <-r.done)
	s.expect("a", "g started on host a.", "g was shut down by force, because it did not shut down in time.", "g started on host a. It was down for N s.")
	if got := r.countFaults("a"); got != "0" {
		t.Errorf("%q faults after a restart", got)
	}
	r.QEMU("a").Die("signal: killed")
	s.expect("a", "g was restarted on host a, because its QEMU on host a ended unexpectedly.")
	if got := r.countFaults("a"); got != "1" {
		t.Errorf("%q faults after the end of QEMU", got)
	}
}

// A UPS shuts both hosts down, and may have begun with the witness.
func TestTimelineOfASiteThatIsShutDown(t *testing.T) {
	t.Parallel()
	for name, isWitnessFirst := range map[string]bool{"witness last": false, "witness first": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRestarting(t, protectedVM)
			r.away.Store(isWitnessFirst)
			must.OK(t, r.hosts["b"].daemon.HandOver(t.Context(), patience))
			r.hosts["b"].stop(t)
			must.OK(t, r.hosts["a"].daemon.HandOver(t.Context(), patience))
			r.hosts["a"].stop(t)
			r.away.Store(false)
			r.boot("a")
			r.boot("b")
			r.protected("a", "b")
			var got []string
			for _, e := range (&story{testPair: r.testPair}).list("a").Entries {
				if e.Kind == timeline.Down || e.Kind == timeline.Started {
					got = append(got, e.Level+": "+measuredWait.ReplaceAllString(e.What+e.Rest, "N s"))
				}
			}
			want := []string{"info: g started on host a.", "info: g was shut down, because host a was being shut down.", "info: g started on host a. It was down for N s."}
			if !slices.Equal(got, want) {
				t.Errorf("the events are %q", got)
			}
		})
	}
}
