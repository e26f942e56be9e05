package driver

import (
	"context"
	"errors"
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/config"
	"colod/coordinator/driver/cards"
	"colod/coordinator/driver/session"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/peer"
	"colod/internal/certs"
	"colod/proxy"
	"colod/qmp/disk"
	"colod/qmp/relay"
)

// silentHost is a network whose other host accepts connections at addr, and sends nothing by
// itself.
type silentHost struct {
	Network
	addr string
}

func (f silentHost) Dial(ctx context.Context, _ string, _ peer.Class, _ bool) (net.Conn, error) {
	return (&net.Dialer{}).DialContext(ctx, "tcp", f.addr)
}

// TestCutWhileGreeting: a session is cut at once although the other host, which froze, has not
// answered the greeting of a connection for state or disks. The driver's loop waits for that.
func TestCutWhileGreeting(t *testing.T) {
	l := listenLocal(t)
	streams := session.Streams{VMConfig: &config.Pair{Name: "g", State: config.State{Encryption: "plain"}}, Network: silentHost{addr: l.Addr().String()}}
	for _, class := range []peer.Class{peer.ClassState, peer.ClassDisk} {
		own, err := session.New("s", "b")
		if err != nil {
			t.Fatal(err)
		}
		s := protect(own)
		dial := func(ctx context.Context) (net.Conn, error) { return streams.Dial(ctx, own, class) }
		sock := filepath.Join(t.TempDir(), "m")
		if class == peer.ClassState {
			r, err := relay.NewPrimary(sock, dial, relay.Options{})
			if err != nil {
				t.Fatal(err)
			}
			s.SetRelay(r)
		} else {
			r, err := disk.NewPrimaryStream(sock, dial, nil)
			if err != nil {
				t.Fatal(err)
			}
			s.disks.Carry(r)
		}
		qemu, err := net.Dial("unix", sock)
		if err != nil {
			t.Fatal(err)
		}
		defer qemu.Close()
		other, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer other.Close()
		if _, err := session.ReadGreeting(other); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		s.end()
		if took := time.Since(began); took > dialTimeout/2 {
			t.Errorf("%s: the cut took %s", class, took)
		}
	}
}

// TestLeaveNetLink: a session that leaves a dead path breaks its net link there, although the data
// path has the connection by then.
func TestLeaveNetLink(t *testing.T) {
	for _, leaver := range []string{"a", "b"} {
		p := newTestPair(t)
		between, server := listenLocal(t), listenLocal(t)
		side := func(name, with string) (*Driver, *protection) {
			cfg := p.Config(name)
			id, err := certs.Load(cfg.TLS.CA, cfg.TLS.Cert, cfg.TLS.Key, name)
			if err != nil {
				t.Fatal(err)
			}
			own, err := session.Of("s", with, strings.Repeat("00", 32))
			if err != nil {
				t.Fatal(err)
			}
			s, plat := protect(own), platformtest.NewPlatform(cfg, p.Hosts)
			path := cards.NewCards(plat, &cfg.Pairs[0], zerolog.Nop(), func(int, proxy.Event) {})
			if err := errors.Join(path.Open(nil), path.Data().RunUnprotected(t.Context())); err != nil {
				t.Fatal(err)
			}
			d := &Driver{
				cfg: &cfg.Pairs[0], platform: plat,
				Sessions: Sessions{cards: 1, streams: session.Streams{VMConfig: &cfg.Pairs[0], Platform: plat, Identity: id, Network: silentHost{addr: between.Addr().String()}}},
				cards:    path, data: path.Data(), workers: workers{path: newWorker()},
			}
			d.stats.Init()
			d.Sessions.shared.Store(s)
			d.workers.path.close() // nobody is given what is accepted
			return d, s
		}
		a, sa := side("a", "b")
		b, sb := side("b", "a")
		var work sync.WaitGroup
		defer work.Wait()
		ended := make(chan string, 2) // who broke the connection first
		work.Go(func() {
			ca, err := between.Accept()
			if err != nil {
				return
			}
			defer ca.Close()
			cb, err := net.Dial("tcp", server.Addr().String())
			if err != nil {
				return
			}
			defer cb.Close()
			work.Go(func() { _, _ = io.Copy(ca, cb); ended <- "b"; ca.Close() })
			_, _ = io.Copy(cb, ca)
			ended <- "a"
		})
		accepted := make(chan error, 1)
		var far platform.NetLink
		work.Go(func() {
			raw, err := server.Accept()
			if err == nil {
				far, err = b.platform.Link(t.Context(), raw, b.Sessions.streams.Identity.Server([]string{"a"}), true, proxy.Hello{}, func(proxy.Hello) error { return nil })
			}
			if err == nil {
				err = b.AcceptLink(far, raw, sb.CardNumber(0))
			}
			accepted <- err
		})
		if err := a.startPrimary(sa); err != nil {
			t.Fatal(err)
		}
		if err := <-accepted; err != nil {
			t.Fatal(err)
		}
		map[string]*protection{"a": sa, "b": sb}[leaver].Leave(func(_, _ net.Addr) bool { return true })
		select {
		case first := <-ended:
			if first != leaver {
				t.Errorf("%s has broken the connection, not %s", first, leaver)
			}
		case <-time.After(patience):
			t.Errorf("the link of %s lives on", leaver)
		}
		far.Close()
		a.data.Close()
	}
}

func listenLocal(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}
