package renewal

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"colod/cmd/internal/admin/setup"
	"colod/coordinator/config"
	lab "colod/deploy/lab/etcd"
	"colod/internal/certs"
	"colod/internal/test/must"
	"colod/proxy/netnstest"
	"colod/qmp/qmptest"
)

func TestMain(m *testing.M) {
	defer qmptest.Tidy()()
	netnstest.Main(m)
}

// runsInNamespace reports whether this process has a network of its own. If not, it runs the test
// in one that has. The renewal dials from any thread, so the whole process must be inside.
func runsInNamespace(t *testing.T) bool {
	if os.Getenv("COLOD_TEST_IN_NAMESPACE") != "" {
		return true
	}
	cmd := exec.CommandContext(t.Context(), "ip", "netns", "exec", netnstest.New(t, "renewal").Name(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "COLOD_TEST_IN_NAMESPACE=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return false
}

// TestRenewEarlyWitness: a host reaches an etcd whose certificate is not valid yet, and has it
// replaced.
func TestRenewEarlyWitness(t *testing.T) {
	if !runsInNamespace(t) {
		return
	}
	h, dir := newHost(t, 0, 0), filepath.Join(t.TempDir(), "etcd")
	own := h.listOwn()[0].Paths
	a, err := h.findAuthority(own)
	must.OK(t, err)
	members := lab.Local("", 1)
	cluster, err := lab.Start(t.Context(), lab.Config{Dir: dir, Members: members, Authority: a})
	must.OK(t, err)
	defer cluster.Close()
	h.Wait, h.Config.Arbiter.Etcd = time.Minute, &config.EtcdArbiter{Endpoints: cluster.Endpoints(), CA: own.CA, Cert: own.Cert, Key: own.Key}

	// colod-witness reads the offers within its process. This connection, made before, stands for
	// that.
	inside, err := h.connect(t.Context())
	must.OK(t, err)
	defer inside.Close()
	_, err = inside.get(t.Context(), "/")
	must.OK(t, err)
	member := certs.Paths{CA: own.CA, Cert: filepath.Join(dir, members[0].Name, "cert.pem"), Key: filepath.Join(dir, members[0].Name, "key.pem")}
	issueAhead(t, a, member.Cert, 9*time.Hour)
	ctx, stop := context.WithCancel(t.Context())
	var follower sync.WaitGroup
	defer follower.Wait()
	defer stop()
	follower.Go(func() { setup.FollowOffers(ctx, inside, member, nil, t.Logf) })

	results, err := h.RenewAll(t.Context())
	must.OK(t, err)
	now, err := member.ReadLeaf()
	if must.OK(t, err); !Complete(results) || certs.NotYet(now) != "" {
		t.Errorf("%+v; the witness's certificate starts at %v", results, now.NotBefore)
	}
}
