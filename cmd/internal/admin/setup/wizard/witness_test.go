package wizard

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/cmd/internal/admin/setup"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/config"
	"colod/coordinator/witness"
	"colod/coordinator/witness/etcd"
	lab "colod/deploy/lab/etcd"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp/qmptest"
)

func TestMain(m *testing.M) {
	defer qmptest.Tidy()()
	m.Run()
}

// serveDaemon returns the socket of a daemon that answers with cl, and whose witness is as part
// says.
func serveDaemon(t *testing.T, cl *api.Cluster, part api.SupervisedPart) client.Socket {
	part.Part = "arbiter"
	answers := map[string]any{"/v1/cluster": cl, "/v1/status": api.NodeStatus{Supervision: []api.SupervisedPart{part}}}
	return serveAPI(t, func(w http.ResponseWriter, r *http.Request) { _ = json.NewEncoder(w).Encode(answers[r.URL.Path]) })
}

func serveAPI(t *testing.T, answer http.HandlerFunc) client.Socket {
	dir, err := os.MkdirTemp("", "colod") // short: a unix socket lives in it
	must.OK(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	ln, err := net.Listen("unix", filepath.Join(dir, "api.sock"))
	must.OK(t, err)
	srv := &http.Server{Handler: answer}
	go func() { _ = srv.Serve(ln) }()
	t.Cleanup(func() { srv.Close() })
	return client.Socket(ln.Addr().String())
}

// TestUnusableWitness: no run of setup takes a dead or replaced witness for connected.
func TestUnusableWitness(t *testing.T) {
	defer func(was time.Duration) { renewalWait = was }(renewalWait)
	renewalWait = 0
	for name, c := range map[string]struct {
		problem string
		witness api.SupervisedPart
		want    string // "" if the witness works
	}{
		"healthy":   {witness: api.SupervisedPart{State: "ok"}},
		"just died": {problem: "connection refused", witness: api.SupervisedPart{State: "ok"}, want: "connection refused"},
		"replaced":  {witness: api.SupervisedPart{State: "failed", Reason: "another cluster"}, want: "another cluster"},
	} {
		t.Run(name, func(t *testing.T) {
			cl := &api.Cluster{Node: "a", Problem: c.problem, Nodes: []api.ClusterNode{{Name: "b", Up: true}}}
			var shown strings.Builder
			w := &Wizard{Daemon: serveDaemon(t, cl, c.witness), Out: &shown}
			works := c.want == ""

			err := w.reportConfigured(t.Context(), cl, []string{"b"})
			if (err == nil) != works || strings.Contains(shown.String(), "and to etcd") != works {
				t.Fatalf("a second run: %v, %q", err, &shown)
			}
			if !works && (!strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), "colod setup --witness")) {
				t.Errorf("cause or command is missing: %v", err)
			}

			limit := 200 * time.Millisecond
			if works {
				limit = time.Minute
			}
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			if _, err := w.awaitConnection(ctx, "b"); (err == nil) != works {
				t.Errorf("the end of a first run: %v", err)
			}

			shown.Reset()
			r := setup.Request{Name: "m", Address: "198.51.100.3"}
			if err := w.reportRenewal(t.Context(), r, []string{r.Endpoint()}); (err == nil) != works || shown.Len() > 0 {
				t.Errorf("after --witness: %v, %q", err, &shown)
			}
		})
	}
}

// TestAcceptWitness: setup has the daemon accept a new witness, waits for one that is starting, and
// fails with the daemon's refusal.
func TestAcceptWitness(t *testing.T) {
	for name, c := range map[string]struct {
		codes         []int // of the answers to accept
		shown, failed string
	}{
		"starting": {codes: []int{503, 200}, shown: "The new witness is in use on a, b."},
		"refused":  {codes: []int{409}, failed: "host b does not answer"},
	} {
		t.Run(name, func(t *testing.T) {
			part := api.SupervisedPart{Part: "arbiter", State: "failed"}
			socket := serveAPI(t, func(w http.ResponseWriter, r *http.Request) {
				var answer any = api.NodeStatus{Supervision: []api.SupervisedPart{part}}
				if r.URL.Path == "/v1/witness/accept" {
					w.WriteHeader(c.codes[0])
					if answer = (api.Error{Error: "host b does not answer"}); c.codes[0] == 200 {
						answer, part.State = api.WitnessAnswer{Moved: []string{"a", "b"}}, "ok"
					}
					c.codes = c.codes[1:]
				}
				_ = json.NewEncoder(w).Encode(answer)
			})
			var shown strings.Builder
			err := (&Wizard{Daemon: socket, Out: &shown}).acceptWitness(t.Context(), api.WitnessRequest{})
			if (err != nil) != (c.failed != "") || err != nil && !strings.Contains(err.Error(), c.failed) || strings.TrimSpace(shown.String()) != c.shown {
				t.Errorf("%v, %q", err, &shown)
			}
		})
	}
}

func findFreePort(t *testing.T) int {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must.OK(t, err)
	defer ln.Close()
	return ln.Addr().(*net.TCPAddr).Port
}

// TestWitnessJustReplaced: setup notices another etcd before the daemon's next check does.
func TestWitnessJustReplaced(t *testing.T) {
	need.Programs(t, "etcd")
	c, err := lab.Start(t.Context(), lab.Config{
		Dir: filepath.Join(t.TempDir(), "etcd"), Members: []lab.Member{{Name: "m", ClientPort: findFreePort(t), PeerPort: findFreePort(t)}},
	})
	must.OK(t, err)
	t.Cleanup(func() { must.OK(t, c.Close()) })
	files, err := c.Client("a")
	must.OK(t, err)
	cfg := &config.Config{StateDir: t.TempDir()}
	cfg.Arbiter.Etcd = &config.EtcdArbiter{
		Endpoints: c.Endpoints(), Prefix: "/colod", Timeout: config.Duration(time.Minute), CA: files.CA, Cert: files.Cert, Key: files.Key,
	}
	cl := &api.Cluster{Node: "a"}
	w := &Wizard{Daemon: serveDaemon(t, cl, api.SupervisedPart{State: "ok"}), configured: cfg}
	kept := witness.Kept(filepath.Join(cfg.StateDir, "arbiter.id"))

	must.OK(t, w.checkWitness(t.Context(), cl))
	if _, err := os.Stat(string(kept)); err == nil {
		t.Error("setup has created the daemon's file")
	}

	a, err := etcd.Open(t.Context(), etcd.Config{
		Endpoints: c.Endpoints(), Prefix: "/colod", Timeout: time.Minute, TLS: etcd.TLS{CA: files.CA, Cert: files.Cert, Key: files.Key},
	})
	must.OK(t, err)
	defer a.Close()
	must.OK(t, a.Ready(t.Context()))
	must.OK(t, kept.Write(a.ID()))
	must.OK(t, w.checkWitness(t.Context(), cl))

	cfg.Arbiter.Etcd.Timeout = config.Duration(3 * time.Second) // the client retries until then
	must.OK(t, kept.Write("0"+a.ID()))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // as long as setup's codes are valid
	defer cancel()
	if err := w.checkWitness(ctx, cl); err == nil || !strings.Contains(err.Error(), "not the etcd cluster") {
		t.Errorf("another cluster: %v", err)
	}
	if ctx.Err() != nil {
		t.Error("the check has retried until the codes expired")
	}
}
