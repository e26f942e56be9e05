package cards

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/vishvananda/netlink"

	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/platformtest"
	"colod/internal/test/conntest"
	"colod/internal/test/must"
	"colod/netfilter"
	"colod/proxy"
	"colod/proxy/netnstest"
)

func TestMain(m *testing.M) { netnstest.Main(m) }

// nsPlatform makes real paths and data paths in a namespace.
type nsPlatform struct {
	*platformtest.Platform
	t    *testing.T
	host *netnstest.NS
	dir  string
}

type nsPath struct {
	*netfilter.Path
	host *netnstest.NS
}

func (p nsPath) Remove() error { return p.host.Do(p.Path.Remove) }

func (p nsPlatform) OpenPath(vm *config.Pair) (platform.Path, error) {
	n := vm.Network
	path := nsPath{host: p.host}
	err := p.host.Do(func() (err error) {
		path.Path, err = netfilter.Open(netfilter.Config{Bridge: n.Bridge, Tap: n.Tap, Uplink: n.Uplink, Owner: vm.Name, Dir: p.dir})
		return err
	})
	return path, err
}

type nsLink struct{ *proxy.Link }

func (l nsLink) PeerName() string       { return l.Peer }
func (l nsLink) ProxyLink() *proxy.Link { return l.Link }

type nsData struct{ *proxy.Proxy }

func (d nsData) StartPrimary(ctx context.Context, l platform.NetLink, s proxy.Session) error {
	return d.Proxy.StartPrimary(ctx, l.ProxyLink(), s)
}

func (d nsData) StartSecondary(ctx context.Context, l platform.NetLink, s proxy.Session) error {
	return d.Proxy.StartSecondary(ctx, l.ProxyLink(), s)
}

func (p nsPlatform) OpenDataPath(vm *config.Pair, path platform.Path, log zerolog.Logger, events func(proxy.Event)) (platform.DataPath, error) {
	n := vm.Network
	px, err := proxy.Open(proxy.Options{
		VM: vm.Name, Tap: n.Tap, Uplink: n.Uplink, MAC: n.HardwareAddr(), Path: path,
		HoldMin: 5 * time.Second, HoldMax: 5 * time.Second, In: p.host.Do, Log: log, Events: events,
		Bridge: func() (entries []proxy.BridgeEntry, err error) {
			learned, err := path.Learned()
			for _, l := range learned {
				entries = append(entries, proxy.BridgeEntry(l))
			}
			return entries, err
		},
	})
	return nsData{px}, err
}

// links is a net link between two data paths.
func links(t *testing.T) (a, b platform.NetLink) {
	t.Helper()
	conf := conntest.TLS(t)
	ca, cb := conntest.Loopback(t)
	var la, lb *proxy.Link
	var erra, errb error
	var both sync.WaitGroup
	both.Go(func() {
		la, erra = proxy.Handshake(t.Context(), ca, conf, false, proxy.Hello{VM: "g"}, nil)
	})
	both.Go(func() {
		lb, errb = proxy.Handshake(t.Context(), cb, conf, true, proxy.Hello{}, func(proxy.Hello) error { return nil })
	})
	both.Wait()
	if erra != nil || errb != nil {
		t.Fatal(erra, errb)
	}
	return nsLink{la}, nsLink{lb}
}

// TestTakeoverOfTwoCards: two copies of a VM with two network cards run in lockstep, with real
// network stacks. The primary's host falls silent in the middle of a download over each card, and
// neither client misses a byte.
func TestTakeoverOfTwoCards(t *testing.T) {
	client, host := netnstest.New(t, "client"), netnstest.New(t, "host")
	type side struct {
		cards *Cards
		vm    *netnstest.NS
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	must := func(err error) {
		t.Helper()
		must.OK(t, err)
	}
	for i := range 2 {
		netnstest.Veth(client, fmt.Sprint("eth", i), host, fmt.Sprint("lan", i))
		client.Addr(fmt.Sprint("eth", i), fmt.Sprintf("198.18.%d.1/24", i))
		host.Bridge(fmt.Sprint("br", i), fmt.Sprint("lan", i))
	}
	var sides [2]side
	for s := range sides {
		cfg := &config.Pair{Name: fmt.Sprint("g", s)}
		for i := range 2 {
			tap := fmt.Sprintf("tap%d%d", s, i)
			cfg.Networks = append(cfg.Networks, config.Network{Bridge: fmt.Sprint("br", i), Tap: tap, Uplink: tap + "up", MAC: fmt.Sprintf("52:54:00:00:00:0%d", i), Number: i})
		}
		plat := nsPlatform{&platformtest.Platform{}, t, host, filepath.Join(t.TempDir(), "paths")}
		side := side{NewCards(plat, cfg, zerolog.New(zerolog.NewTestWriter(t)), func(_ int, ev proxy.Event) { t.Logf("side %d: %T%+v", s, ev, ev) }), netnstest.New(t, fmt.Sprint("guest", s))}
		must(side.cards.Open(nil))
		t.Cleanup(func() {
			if err := side.cards.Data().Close(); err != nil {
				t.Error(err)
			}
			if err := side.cards.Remove(); err != nil {
				t.Error(err)
			}
		})
		for i, n := range cfg.Networks {
			device := fmt.Sprint("eth", i)
			netnstest.NewVM(host, side.vm, netnstest.VMConfig{Tap: n.Tap, MAC: n.MAC, Device: device, Addrs: []string{fmt.Sprintf("198.18.%d.10/24", i)}})
			// A copy of the VM that asks for the client's address does so when its own clock says
			// so.
			must(side.vm.Netlink().NeighSet(&netlink.Neigh{
				LinkIndex: side.vm.Device(device).Attrs().Index, State: netlink.NUD_PERMANENT,
				IP: net.ParseIP(fmt.Sprintf("198.18.%d.1", i)), HardwareAddr: client.Device(device).Attrs().HardwareAddr,
			}))
			serve(side.vm.Listen(fmt.Sprintf("198.18.%d.10:80", i)), i)
		}
		sides[s] = side
	}
	a, b := sides[0].cards, sides[1].cards

	must(a.Data().RunUnprotected(ctx))
	var key [16]byte
	rand.Read(key[:])
	for i := range 2 {
		la, lb := links(t)
		must(b.Each()[i].StartSecondary(ctx, lb, proxy.Session{Key: key, TapFD: -1}))
		must(a.Each()[i].StartPrimary(ctx, la, proxy.Session{Key: key, TapFD: -1}))
	}
	answer := make(chan error, 1)
	a.Data().Hold(1, func(err error) { answer <- err })
	must(<-answer)
	b.Data().SecondaryStopped(time.Now())
	a.Data().Stopped(1, time.Now())
	b.Data().SecondaryResumed(time.Now())
	a.Data().Cover(1, time.Now(), func(err error) { answer <- err })
	must(<-answer)

	const total, first = 12 << 20, 3 << 20
	var conns [2]net.Conn
	for i := range conns {
		c, err := client.Dial(ctx, "tcp", fmt.Sprintf("198.18.%d.10:80", i))
		must(err)
		defer c.Close()
		must(c.SetDeadline(time.Now().Add(2 * time.Minute)))
		conns[i] = c
	}
	// Both downloads go on while the roles change.
	var both, begun sync.WaitGroup
	begun.Add(len(conns))
	for i, c := range conns {
		both.Go(func() {
			buf := make([]byte, 64<<10)
			started := sync.OnceFunc(begun.Done)
			defer started()
			for at := 0; at < total; {
				n, err := c.Read(buf[:min(len(buf), total-at)])
				for k, got := range buf[:n] {
					if got != streamByte(i, at+k) {
						t.Errorf("card %d: byte %d is wrong", i, at+k)
						return
					}
				}
				if at += n; at >= first {
					started()
				}
				if err != nil && at < total {
					t.Errorf("card %d ends after %d bytes: %v\n%+v", i, at, err, b.Each()[i].Stats())
					return
				}
			}
		})
	}
	begun.Wait()
	must(a.Data().Mute(ctx))
	must(b.Data().Promote(ctx))
	both.Wait()
	for i := range 2 {
		if st := b.Each()[i].Stats(); st.Role != "solo" || st.Alone == 0 {
			t.Errorf("card %d has not taken over: %+v", i, st)
		}
	}
	if st := a.Data().Stats(); st.Agreed == 0 || st.Alone > 100 {
		t.Errorf("the output was not compared: %+v", st)
	}
}

// streamByte is byte number at of what is served on a card.
func streamByte(card, at int) byte { return byte(at>>12 ^ at*7 ^ card<<5) }

// serve sends the card's stream to whoever connects.
func serve(l net.Listener, card int) {
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				buf := make([]byte, 64<<10)
				for at := 0; ; at += len(buf) {
					for k := range buf {
						buf[k] = streamByte(card, at+k)
					}
					if _, err := c.Write(buf); err != nil {
						return
					}
				}
			}()
		}
	}()
}
