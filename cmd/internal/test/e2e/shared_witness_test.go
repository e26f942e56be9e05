package e2e

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"colod/coordinator/api"
	"colod/deploy/lab"
	"colod/deploy/lab/etcd"
	"colod/internal/certs"
)

// etcdRoot is etcd's administrator, whose certificate the lab's authority signs.
func etcdRoot(t *testing.T, l *lab.Lab) *clientv3.Client {
	t.Helper()
	ca, err := certs.LoadAuthority(filepath.Join(l.Dir(), "ca.pem"), filepath.Join(l.Dir(), "ca.key"))
	if err != nil {
		t.Fatal(err)
	}
	n, err := ca.Issue("root", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	files := []string{filepath.Join(l.Dir(), "ca.pem"), filepath.Join(dir, "root.pem"), filepath.Join(dir, "root.key")}
	if err := n.Save(files[1], files[2]); err != nil {
		t.Fatal(err)
	}
	f, err := certs.Open(files[0], files[1], files[2])
	if err != nil {
		t.Fatal(err)
	}
	m := l.Members()[0]
	var ip string
	if err := l.In(m, func() error {
		addrs, err := net.InterfaceAddrs()
		for _, a := range addrs {
			if n := a.(*net.IPNet); !n.IP.IsLoopback() && n.IP.To4() != nil {
				ip = n.IP.String()
			}
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{fmt.Sprintf("https://%s", net.JoinHostPort(ip, fmt.Sprint(etcd.DefaultClientPort)))}, Logger: zap.NewNop(),
		TLS: &tls.Config{RootCAs: f.Now().Pool, Certificates: []tls.Certificate{f.Now().Cert}, MinVersion: tls.VersionTLS13},
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, addr string) (conn net.Conn, err error) {
			err = l.In(m, func() error {
				conn, err = (&net.Dialer{}).DialContext(ctx, "tcp", addr)
				return err
			})
			return conn, err
		})},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// unready are the states of etcd in which no takeover is possible, each with what mends it: what
// the status says.
var unready = []struct {
	name, says string
	every      bool // also in the short run
	begin, end func(ctx context.Context, l *lab.Lab, c *clientv3.Client) error
}{
	{
		name: "at its quota", says: "etcd's database is full: run etcdctl compact, etcdctl defrag and then etcdctl alarm disarm", every: true,
		begin: func(ctx context.Context, _ *lab.Lab, c *clientv3.Client) (err error) {
			for i := 0; err == nil && i < 1000; i++ {
				_, err = c.Put(ctx, "/filled-by-somebody-else", strings.Repeat("x", 1<<20))
			}
			if errors.Is(err, rpctypes.ErrNoSpace) {
				return nil
			}
			return fmt.Errorf("etcd does not come to its quota: %w", err)
		},
		end: func(ctx context.Context, _ *lab.Lab, c *clientv3.Client) error {
			res, err := c.Get(ctx, "/")
			if err != nil {
				return err
			}
			if _, err := c.Compact(ctx, res.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
				return err
			}
			members, err := c.MemberList(ctx)
			if err != nil {
				return err
			}
			for _, m := range members.Members {
				if _, err := c.Defragment(ctx, m.ClientURLs[0]); err != nil {
					return err
				}
			}
			_, err = c.AlarmDisarm(ctx, &clientv3.AlarmMember{})
			return err
		},
	},
	{
		name: "read-only", says: "etcd refuses the writes of this host: grant the user of this host's certificate read and write",
		begin: func(ctx context.Context, l *lab.Lab, c *clientv3.Client) error {
			_, err := c.UserAddWithOptions(ctx, "root", "", &clientv3.UserAddOptions{NoPassword: true})
			errs := []error{err}
			for _, role := range []string{"root", "colod"} {
				_, err := c.RoleAdd(ctx, role)
				errs = append(errs, err)
			}
			_, err = c.UserGrantRole(ctx, "root", "root")
			errs = append(errs, err, grant(ctx, c, clientv3.PermissionType(clientv3.PermRead)))
			for _, host := range l.Hosts() {
				_, err := c.UserAddWithOptions(ctx, host, "", &clientv3.UserAddOptions{NoPassword: true})
				errs = append(errs, err)
				_, err = c.UserGrantRole(ctx, host, "colod")
				errs = append(errs, err)
			}
			_, err = c.AuthEnable(ctx)
			return errors.Join(append(errs, err)...)
		},
		end: func(ctx context.Context, _ *lab.Lab, c *clientv3.Client) error {
			return grant(ctx, c, clientv3.PermissionType(clientv3.PermReadWrite))
		},
	},
	{
		name: "frozen", says: "etcd does not answer",
		begin: func(_ context.Context, l *lab.Lab, _ *clientv3.Client) error {
			return signalMembers(l, syscall.SIGSTOP)
		},
		end: func(_ context.Context, l *lab.Lab, _ *clientv3.Client) error {
			return signalMembers(l, syscall.SIGCONT)
		},
	},
}

func grant(ctx context.Context, c *clientv3.Client, right clientv3.PermissionType) error {
	_, err := c.RoleGrantPermission(ctx, "colod", "/", "0", right)
	return err
}

func signalMembers(l *lab.Lab, sig syscall.Signal) error {
	for _, m := range l.Members() {
		for _, pid := range etcd.Processes(filepath.Join(l.Dir(), "etcd", m)) {
			if err := syscall.Kill(pid, sig); err != nil {
				return err
			}
		}
	}
	return nil
}

// TestWitnessNotReady: etcd can carry out no takeover. The status of both hosts says so, and how to
// mend it. If the primary's QEMU dies just then, the VM is not lost: once etcd is mended the
// secondary takes over, and no client has lost a byte.
func TestWitnessNotReady(t *testing.T) {
	sharing(t)
	for _, c := range unready {
		if !c.every && !long {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			l := protected(t)
			giveUpIfFailed(t, l)
			watch(t, l)
			root := etcdRoot(t, l)
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
			defer cancel()
			mended := false
			defer func() {
				if !mended {
					_ = c.end(context.WithoutCancel(ctx), l, root)
				}
			}()
			var told time.Duration
			gap, _ := watched(t, l, load(), 2*time.Second, func(mark func()) {
				before := status(t, l)
				for _, n := range l.Hosts() { // the state before this one may still be in the status
					awaitWitness(ctx, t, l, n, "ok", "")
				}
				if err := c.begin(ctx, l, root); err != nil {
					t.Fatal(err)
				}
				began := time.Now()
				for _, n := range l.Hosts() {
					awaitWitness(ctx, t, l, n, "failed", c.says)
				}
				told = time.Since(began)
				if now := status(t, l); !replicating(now) {
					t.Errorf("a healthy pair is %s: %s", now.State, now.Reason)
				}
				fault(t, l, lab.KillQEMU, before.Speaker)
				time.Sleep(2 * time.Second) // nobody may speak meanwhile
				if now, err := l.HostStatus(ctx, before.Standby); err != nil || now.State != "claiming" {
					t.Errorf("without the record the other node is %+v, %v", now, err)
				}
				mark()
				mended = true
				if err := c.end(ctx, l, root); err != nil {
					t.Fatal(err)
				}
				after, d := awaitPrimary(t, l, before)
				t.Logf("%s -> %s %v after etcd was mended: %s", before.Speaker, after.Speaker, d.Round(time.Millisecond), after.Reason)
				if after.Speaker != before.Standby {
					t.Errorf("%s speaks, not the copy on %s", after.Speaker, before.Standby)
				}
			})
			t.Logf("both nodes' status says so after %v; clients heard nothing for %.0f ms after etcd was mended", told.Round(time.Millisecond), gap)
			record(t, map[string]any{"etcd": c.name, "told_ms": told.Milliseconds(), "gap_ms": gap})
			again(t, l)
			if _, err := root.AuthDisable(ctx); err != nil { // for the tests that follow
				t.Error(err)
			}
		})
	}
}

// awaitWitness waits until a host's status says that the witness is in the state, and why.
func awaitWitness(ctx context.Context, t *testing.T, l *lab.Lab, host, state, why string) {
	t.Helper()
	for {
		st, err := api.NewClient(l.Socket(host)).Status(ctx)
		if err == nil {
			for _, p := range st.Supervision {
				if p.Part == "arbiter" && p.State == state {
					if !strings.Contains(p.Reason, why) {
						t.Errorf("%s says %q, want %q", host, p.Reason, why)
					}
					return
				}
			}
		}
		if ctx.Err() != nil {
			t.Fatalf("the status of %s does not say that the arbiter is %s: %v", host, state, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}
