package coordinator

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/client/evacuation"
	"colod/coordinator/pair"
	"colod/coordinator/pair/identity"
	"colod/coordinator/pair/restart"
	"colod/coordinator/witness"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// interruptions end colod, a host for a time or for good, or the witness.
var interruptions = []string{"stop a", "kill a", "power a", "loss a", "stop b", "kill b", "power b", "loss b", "witness"}

// interrupt causes a fault, and lets the operation go on by release. It returns the hosts that are
// left.
func (r *restarting) interrupt(fault string, release func()) (hosts string) {
	how, host, _ := strings.Cut(fault, " ")
	switch how {
	case "stop":
		r.hosts[host].stop(r.T)
	case "kill":
		r.kill(host)
	case "power", "loss":
		r.crash(host)
	case "witness":
		r.away.Store(true)
	}
	for name, gate := range r.gates {
		gate.refuses.Store(nil)
		gate.swallows.Store(false)
		r.hosts[name].plat.FailLaunches(nil)
	}
	switch release(); how {
	case "loss":
		return strings.Trim("ab", host)
	case "witness":
		must.Come(r.T, "requests that fail", func() bool { return r.gates["a"].missed.Load()+r.gates["b"].missed.Load() > 1 || len(r.done) > 0 })
		r.away.Store(false)
	default:
		r.boot(host)
	}
	return "ab"
}

// newParted returns a VM that runs on a, whose disks have parted from those of b after a restore of
// the witness.
func newParted(t *testing.T) *restarting {
	r := newRestarting(t, diskVM)
	must.OK(t, os.WriteFile(filepath.Join(r.Dir, "b", "g.raw"), bytes.Repeat([]byte("b"), imageSize), 0o600))
	r.crash("a")
	r.crash("b")
	record := filepath.Join(r.Dir, "arbiter", "g.record")
	backup, err := os.ReadFile(record)
	must.OK(t, err)
	r.boot("b")
	r.awaitState("b", "standby", "none")
	_, err = r.hosts["b"].client.Do(t.Context(), "g", pair.OpStart, api.OpRequest{Force: true})
	must.OK(t, err)
	r.crash("b")
	must.OK(t, os.WriteFile(record, backup, 0o600))
	r.boot("a")
	r.awaitState("a", "solo", "speaker")
	r.reboot() // past the generations that b knows
	must.OK(t, <-r.done)
	r.boot("b")
	for _, host := range []string{"a", "b"} {
		r.await(host, "parted disks", func(s api.PairStatus) bool { return s.Speaker == "a" && s.Disks != nil && s.Disks.Parted != "" })
	}
	r.first, r.starter = r.QEMU("a"), "b"
	return r
}

func (r *restarting) choose() {
	apiClient := r.hosts["b"].client
	go func() {
		_, err := apiClient.Do(r.T.Context(), "g", identity.OpChoose, api.OpRequest{Target: "b", Grace: "1m"})
		r.done <- err
	}()
}

// TestInterruptedChoice: the VM runs on a, and a person chooses the disks of b.
func TestInterruptedChoice(t *testing.T) {
	t.Parallel()
	for _, step := range []string{pressed, ended, recorded, won, claimed} {
		for _, fault := range interruptions {
			// An unprotected VM stays with the host that the record names, because it may still run
			// there.
			if fault == "loss a" && (step == pressed || step == ended) || fault == "loss b" && (step == won || step == claimed) {
				continue
			}
			need.RunCase(t, step+"/"+fault, func(t *testing.T) {
				t.Parallel()
				r := newParted(t)
				r.holdAfter(step, r.choose)
				hosts := r.interrupt(fault, r.release)
				r.awaitNewVM(hosts, nil, anyhow)
			})
		}
	}
}

// TestFailedChoiceIsVoid: a VM outlasts its grace period, and later shuts down of its own accord.
// No host may then start it from the disks of the failed choice.
func TestFailedChoiceIsVoid(t *testing.T) {
	t.Parallel()
	r := newParted(t)
	r.mustSet("a", "g", "vm.grace", "1s")
	r.first.Lock()
	_, err := r.hosts["b"].client.Do(t.Context(), "g", identity.OpChoose, api.OpRequest{Target: "b"})
	if err == nil || !strings.Contains(err.Error(), "has not shut down within") {
		t.Fatalf("the choice ends with %v", err)
	}
	r.release()
	r.awaitState("a", "stopped", "none")
	if record := r.hosts["a"].daemon.roster.Driver("g").LastRecord(); !record.Ended || strings.Contains(record.Reason, restart.Choice) {
		t.Errorf("the record is %s: %s", record, record.Reason)
	}
}

// TestInterruptedDrain: host a is drained, and the VM runs afterwards. It boots only if it has lost
// its last copy.
func TestInterruptedDrain(t *testing.T) {
	t.Parallel()
	// Each step is held after so many changing requests of the command. "offered" is in the middle
	// of the move.
	for step, requests := range map[string]int32{"stored": 1, "offered": 0, "moved": 2} {
		for _, fault := range interruptions {
			if step == "moved" && fault == "loss b" {
				continue // the drain has left the VM unprotected
			}
			need.RunCase(t, step+"/"+fault, func(t *testing.T) {
				t.Parallel()
				r := newRestarting(t, protectedVM)
				first := r.first
				if requests == 0 {
					r.gates["b"].refuses.Store(new(func(_, _ witness.Record) bool { return true }))
				}
				held, release := context.WithCancel(t.Context())
				var answered atomic.Int32
				socket := r.relayAPI("a", func(answer *http.Response) error {
					if answer.Request.Method == http.MethodPost && answered.Add(1) == requests {
						<-held.Done()
					}
					return nil
				})
				ctx, giveUp := context.WithCancel(t.Context())
				defer giveUp()
				go func() { r.done <- evacuation.NewJob(socket, "a", func(string) {}).Drain(ctx) }()
				must.Come(t, "the step", func() bool { return r.gates["b"].refused.Load() || requests > 0 && answered.Load() == requests })
				hosts := r.interrupt(fault, release)
				if hosts == "b" { // the command ends with its host
					giveUp()
				}
				err := <-r.done
				t.Log("the command ends with:", err)
				if err == nil {
					hosts = "b"
				}
				r.first = nil
				r.awaitNewVM(hosts, nil, func(s api.PairStatus) bool {
					st, err := r.QEMU(s.Node).QueryStatus(t.Context())
					return err == nil && st.Running && (r.QEMU(s.Node).Continues(first) || step == "moved" && fault == "power b")
				})
			})
		}
	}
}

// relayAPI returns a socket that leads to a host's API, and shows each answer to see first.
func (r *restarting) relayAPI(host string, see func(*http.Response) error) client.Socket {
	socket := r.hosts[host].cfg.API.Socket
	listener, err := net.Listen("unix", socket+"2")
	must.OK(r.T, err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: &httputil.ReverseProxy{
		Rewrite:        func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", "colod" },
		Transport:      &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", socket) }},
		ModifyResponse: see,
	}}}
	server.Start()
	r.T.Cleanup(server.Close)
	return client.Socket(socket + "2")
}
