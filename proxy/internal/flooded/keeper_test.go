package flooded

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/rs/zerolog"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
	"colod/internal/test/must"
	"colod/netfilter"
	"colod/proxy/afpacket"
	"colod/proxy/netnstest"
)

func TestMain(m *testing.M) { netnstest.Main(m) }

var (
	cardMAC   = [6]byte{0x52, 0x54, 0, 0, 0, 1}
	secondMAC = [6]byte{0x52, 0x54, 0, 0, 0, 2}
	clientMAC = [6]byte{2, 0, 0, 0, 0, 9}
)

// site is a secondary's host with the bridge br0. Each of its cables ends in the namespace wire.
type site struct {
	t          *testing.T
	host, wire *netnstest.NS
}

func newSite(t *testing.T) *site {
	s := &site{t, netnstest.New(t, "host"), netnstest.New(t, "wire")}
	s.addCable("eth0")
	s.host.Bridge("br0", "eth0")
	return s
}

func (s *site) addCable(name string) { netnstest.Veth(s.host, name, s.wire, name) }

// run runs commands on the host.
func (s *site) run(commands ...string) {
	s.t.Helper()
	for _, c := range commands {
		words := strings.Fields(c)
		if out, err := s.host.Run(words[0], words[1:]...); err != nil {
			s.t.Fatalf("%s: %v: %s", c, err, out)
		}
	}
}

// need skips the test if the kernel refuses a command.
func (s *site) need(option, command string) {
	s.t.Helper()
	words := strings.Fields(command)
	if out, err := s.host.Run(words[0], words[1:]...); err != nil {
		s.t.Skipf("needs a kernel with %s: %s", option, out)
	}
}

func (s *site) awaitForwarding(ports ...string) {
	s.t.Helper()
	for _, port := range ports {
		must.Come(s.t, "forwarding by "+port, func() bool {
			out, _ := s.host.Run("bridge", "link", "show", "dev", port)
			return strings.Contains(out, "state forwarding")
		})
	}
}

func (s *site) sendFrom(ns *netnstest.NS, device string, frames ...[]byte) {
	s.t.Helper()
	ns.Must(func() error {
		tx, err := afpacket.OpenTX(device)
		if err != nil {
			return err
		}
		defer tx.Close() // which waits until the kernel has handled the frames
		for _, f := range frames {
			if n, err := tx.Send([]afpacket.Msg{{A: f}}); n != 1 || len(tx.Refused()) > 0 {
				return fmt.Errorf("a frame was not sent: %v", err)
			}
		}
		return nil
	})
}

func (s *site) send(cable string, frames ...[]byte) {
	s.t.Helper()
	s.sendFrom(s.wire, cable, frames...)
}

func makeLink(to [6]byte, vlans ...uint16) frametest.Link {
	return frametest.Link{SrcMAC: clientMAC, DstMAC: to, VLAN: vlans}
}

func makeRequest(to [6]byte, text string, vlans ...uint16) []byte {
	return frametest.TCP{Link: makeLink(to, vlans...), Src: frametest.A("192.0.2.1:40000"), Dst: frametest.A("192.0.2.10:7"),
		Flags: frame.ACK, Payload: []byte(text)}.Bytes()
}

// makeGreeting is a frame of the VM, from which a bridge learns its port.
func makeGreeting(from [6]byte, vlans ...uint16) []byte {
	link := frametest.Link{SrcMAC: from, DstMAC: [6]byte{255, 255, 255, 255, 255, 255}, VLAN: vlans}
	return frametest.UDP(link, frametest.A("192.0.2.10:9"), frametest.A("192.0.2.255:9"), nil, false)
}

// card is a network card of the VM, with its Keeper.
type card struct {
	*Keeper
	site   *site
	uplink string
	rx     *afpacket.RX // sees what the bridge delivers to the card
}

func (s *site) addCard(mac [6]byte, cfg netfilter.Config) *card {
	s.t.Helper()
	cfg.Tap, cfg.Uplink, cfg.Owner, cfg.Dir = fmt.Sprint("tap", mac[5]), fmt.Sprint("up", mac[5]), "test", s.t.TempDir()
	c := &card{site: s, uplink: cfg.Uplink}
	var path *netfilter.Path
	s.host.Must(func() (err error) { path, err = netfilter.Open(cfg); return err })
	s.t.Cleanup(func() { must.OK(s.t, s.host.Do(path.Remove)) })
	s.host.Must(func() (err error) {
		c.rx, err = afpacket.OpenRX(cfg.Uplink, afpacket.Options{IgnoreOutgoing: true})
		return err
	})
	s.awaitForwarding(cfg.PortName())
	c.Keeper = Keep(Options{Bridge: path, Card: mac, In: s.host.Do, Log: zerolog.New(zerolog.NewTestWriter(s.t))})
	s.t.Cleanup(func() { c.Close(); c.rx.Close() })
	return c
}

// receive returns the TCP payloads that the card has got, with "@" and the ID of a VLAN tag.
func (c *card) receive() (got []string) {
	bufs, meta := [][]byte{make([]byte, afpacket.BufSize)}, make([]afpacket.Meta, 1)
	for {
		n, err := c.rx.Recv(bufs, meta)
		if must.OK(c.site.t, err); n == 0 {
			return got
		}
		var pd frame.Parsed
		if frame.Parse(bufs[0][:meta[0].Len], &pd); pd.Kind == frame.KindTCP {
			text := string(bufs[0][pd.Payload:pd.End])
			if pd.VLAN != 0 {
				text += fmt.Sprint("@", pd.VLAN&0xfff)
			}
			got = append(got, text)
		}
	}
}

// takeOver announces the card's addresses, and checks what the card gets then, and only then.
func (c *card) takeOver(greetings [][]byte, want ...string) {
	t := c.site.t
	t.Helper()
	c.site.sendFrom(c.site.host, c.uplink, greetings...)
	if got := c.receive(); len(got) > 0 {
		t.Fatalf("the bridge itself has delivered %.40q", got)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	c.Replay(ctx, time.Unix(0, 0))
	c.Close() // the removal of an inlet waits until the kernel has handled its frames
	if got := c.receive(); !slices.Equal(got, want) {
		t.Errorf("the VM got %d segments, want %d:\n%.20q\n%.20q", len(got), len(want), got[:min(len(got), 9)], want[:min(len(want), 9)])
	}
}

func (c *card) countKept() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ring.next
}

func (c *card) awaitPorts(names ...string) {
	c.site.t.Helper()
	must.Come(c.site.t, fmt.Sprint("the sockets on ", names), func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return len(c.ports) == len(names) && !slices.ContainsFunc(names, func(name string) bool {
			return c.ports[c.site.host.Device(name).Attrs().Index] == nil
		})
	})
}

var greeting = [][]byte{makeGreeting(cardMAC)}

// bridgeFilterPriority is what nft calls filter in the bridge family. With br_netfilter, Linux 6.1
// skips a forward chain of priority 0 for IP (br_nf_hook_thresh).
var bridgeFilterPriority = nftables.ChainPriorityRef(-200)

// TestBridges: the VM gets what its bridge would deliver, and nothing else. Each case sends one
// request without a tag, and one in each of the VLANs 100 and 200.
func TestBridges(t *testing.T) {
	all := []string{"none", "a@100", "b@200"}
	trunk := func(s *site) {
		s.need("CONFIG_BRIDGE_VLAN_FILTERING", "ip link set br0 type bridge vlan_filtering 1")
		s.run("bridge vlan add dev eth0 vid 100", "bridge vlan add dev eth0 vid 200")
	}
	isolate := func(s *site) { s.run("bridge link set dev eth0 isolated on") }
	for _, c := range []struct {
		name    string
		prepare func(*site)
		cfg     netfilter.Config
		want    []string
	}{
		{name: "plain, with a guest that tags", prepare: func(*site) {}, want: all},
		{name: "only the VM is isolated", prepare: func(*site) {}, cfg: netfilter.Config{Isolated: true}, want: all},
		{name: "both ports are isolated", prepare: isolate, cfg: netfilter.Config{Isolated: true}},
		{name: "a port that does not forward", prepare: func(s *site) {
			s.send("eth0", greeting...)
			s.run("bridge link set dev eth0 state 2") // learning, as with STP
		}},
		{name: "a firewall", prepare: func(s *site) {
			s.host.Must(func() error {
				conn, drop := &nftables.Conn{}, nftables.ChainPolicyDrop
				table := conn.AddTable(&nftables.Table{Family: nftables.TableFamilyBridge, Name: "test"})
				conn.AddChain(&nftables.Chain{Name: "forward", Table: table, Type: nftables.ChainTypeFilter,
					Hooknum: nftables.ChainHookForward, Priority: bridgeFilterPriority, Policy: &drop})
				return conn.Flush()
			})
		}},
		{name: "behind another bridge", prepare: func(s *site) {
			netnstest.Veth(s.host, "inner", s.host, "outer")
			s.host.Bridge("br1", "eth0", "outer")
			s.run("ip link set inner master br0")
			s.awaitForwarding("eth0", "inner", "outer")
		}, want: all},
		{name: "VLAN-aware, the VM in one VLAN", prepare: trunk,
			cfg: netfilter.Config{VLANs: []netfilter.VLAN{{First: 100, Last: 100, Untagged: true}}}, want: []string{"a"}},
		{name: "VLAN-aware, a guest that tags", prepare: trunk,
			cfg: netfilter.Config{VLANs: []netfilter.VLAN{{First: 200, Last: 200}}}, want: []string{"b@200"}},
		{name: "on a VLAN device", prepare: func(s *site) {
			s.need("CONFIG_VLAN_8021Q", "ip link add link eth0 name tagged type vlan id 100")
			s.run("ip link set eth0 nomaster", "ip link set tagged master br0 up")
			s.awaitForwarding("tagged")
		}, want: []string{"a"}},
		{name: "on a VLAN device of another bridge", prepare: func(s *site) {
			s.host.Bridge("br1", "eth0")
			s.need("CONFIG_VLAN_8021Q", "ip link add link br1 name tagged type vlan id 100")
			s.run("ip link set tagged master br0 up")
			s.awaitForwarding("eth0", "tagged")
		}, want: []string{"a"}},
		{name: "on a bond", prepare: func(s *site) {
			s.need("CONFIG_BONDING", "ip link add bond7 type bond mode active-backup miimon 100")
			s.run("ip link set eth0 nomaster down", "ip link set eth0 master bond7", "ip link set bond7 master br0 up")
			s.awaitForwarding("bond7")
		}, want: all},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSite(t)
			c.prepare(s)
			c.cfg.Bridge = "br0"
			card := s.addCard(cardMAC, c.cfg)
			greetings := [][]byte{makeGreeting(cardMAC), makeGreeting(cardMAC, 100), makeGreeting(cardMAC, 200)}
			s.send("eth0", greetings...)
			requests := [][]byte{makeRequest(cardMAC, "none"), makeRequest(cardMAC, "a", 100), makeRequest(cardMAC, "b", 200)}
			s.send("eth0", requests...)
			must.Come(t, "a kept segment", func() bool { return card.countKept() > 0 })
			card.takeOver(greetings, c.want...)
			s.send("eth0", requests...)
			if got := card.receive(); !slices.Equal(got, c.want) {
				t.Errorf("from the wire, the bridge delivers %q, want %q", got, c.want)
			}
		})
	}
}

// TestTwoCards: each card gets the segments for its address on its own bridge.
func TestTwoCards(t *testing.T) {
	s := newSite(t)
	s.addCable("eth1")
	s.host.Bridge("br1", "eth1")
	first, second := s.addCard(cardMAC, netfilter.Config{Bridge: "br0"}), s.addCard(secondMAC, netfilter.Config{Bridge: "br1"})
	for _, cable := range []string{"eth0", "eth1"} {
		s.send(cable, makeGreeting(cardMAC), makeGreeting(secondMAC), makeRequest(cardMAC, "first by "+cable), makeRequest(secondMAC, "second by "+cable))
	}
	countInlets := func() int { return strings.Count(strings.Join(s.host.Links(), " "), "colodtmp") }
	must.Come(t, "the inlets, before any takeover", func() bool { return countInlets() == 2 })
	first.takeOver(greeting, "first by eth0")
	second.takeOver([][]byte{makeGreeting(secondMAC)}, "second by eth1")
	if n := countInlets(); n > 0 {
		t.Errorf("%d inlets are left", n)
	}
}

// TestForeignTraffic: the kernel queues only TCP for the VM's addresses.
func TestForeignTraffic(t *testing.T) {
	s := newSite(t)
	c := s.addCard(cardMAC, netfilter.Config{Bridge: "br0"})
	var more [][6]byte
	for i := range 2 * maxAddresses {
		more = append(more, [6]byte{2, 1, 0, 0, 0, byte(i)})
	}
	c.SetAddresses(more)
	container, similar := more[len(more)-maxAddresses+1], cardMAC
	similar[0] = 2
	greetings := [][]byte{makeGreeting(cardMAC), makeGreeting(container)}
	s.send("eth0", append(greetings, makeGreeting(secondMAC), makeGreeting(similar), makeGreeting(more[0]))...)

	client4, vm4 := frametest.A("192.0.2.1:40000"), frametest.A("192.0.2.10:7")
	client6, vm6 := frametest.A("[2001:db8::1]:40000"), frametest.A("[2001:db8::10]:7")
	foreign := [][]byte{
		makeRequest(secondMAC, "x"), makeRequest(similar, "x"), makeRequest(more[0], "x"),
		frametest.UDP(makeLink(cardMAC), client4, vm4, nil, false), frametest.UDP(makeLink(cardMAC, 5, 6), client6, vm6, nil, false),
		frametest.ARP(makeLink(cardMAC), 1, client4.IP, vm4.IP),
	}
	// Without a reader, whatever passes the filter stays in the socket, or is counted as dropped.
	c.mu.Lock()
	s.send("eth0", slices.Repeat(foreign, 100)...)
	for _, p := range c.ports {
		if n, err := p.rx.Recv([][]byte{make([]byte, afpacket.BufSize)}, make([]afpacket.Meta, 1)); n != 0 || err != nil {
			t.Errorf("a foreign frame was queued: %v", err)
		}
	}
	c.mu.Unlock()

	s.send("eth0", makeRequest(container, "container"), makeRequest(cardMAC, "two tags", 5, 6),
		frametest.TCP{Link: makeLink(cardMAC), Src: client6, Dst: vm6, Flags: frame.ACK, Payload: []byte("IPv6")}.Bytes())
	c.takeOver(append(greetings, makeGreeting(cardMAC, 5)), "container", "two tags@6", "IPv6")
}

// TestBound: of more segments than fit, the newest are kept.
func TestBound(t *testing.T) {
	s := newSite(t)
	c := s.addCard(cardMAC, netfilter.Config{Bridge: "br0"})
	s.send("eth0", greeting...)
	var texts []string
	for range 3 * maxSegments / 256 {
		var frames [][]byte
		for range 256 { // they fit into the socket
			texts = append(texts, fmt.Sprint(len(texts)))
			frames = append(frames, makeRequest(cardMAC, texts[len(texts)-1]))
		}
		s.send("eth0", frames...)
		must.Come(t, "the kept segments", func() bool { return c.countKept() == uint64(len(texts)) })
	}
	c.takeOver(greeting, texts[len(texts)-maxSegments:]...)
}

// TestLargeSegment: a network card merges segments, and leaves their checksum open.
func TestLargeSegment(t *testing.T) {
	s := newSite(t)
	c := s.addCard(cardMAC, netfilter.Config{Bridge: "br0"})
	text := strings.Repeat("large", 12000)
	s.send("eth0", makeGreeting(cardMAC), frametest.TCP{Link: makeLink(cardMAC), Src: frametest.A("192.0.2.1:40000"), Dst: frametest.A("192.0.2.10:7"),
		Flags: frame.ACK, Payload: []byte(text), Partial: true, GSO: 1448}.Bytes())
	c.takeOver(greeting, text)
}

// TestPortsComeAndGo: the sockets follow the bridge, and a former port's segments stay out.
func TestPortsComeAndGo(t *testing.T) {
	s := newSite(t)
	c := s.addCard(cardMAC, netfilter.Config{Bridge: "br0"})
	s.addCable("eth1")
	s.addCable("eth2")
	s.run("ip link set eth1 master br0", "ip link set eth2 master br0")
	c.awaitPorts("eth0", "eth1", "eth2")

	s.host.Delete("eth0")
	s.addCable("eth0")
	s.run("ip link set eth0 master br0", "ip link set eth1 down", "ip link set eth1 up")
	c.awaitPorts("eth0", "eth1", "eth2")
	s.awaitForwarding("eth0", "eth1", "eth2")
	for i, cable := range []string{"eth0", "eth2", "eth1"} {
		s.send(cable, makeGreeting(cardMAC), makeRequest(cardMAC, cable))
		must.Come(t, "the segment of "+cable, func() bool { return c.countKept() == uint64(i+1) })
	}
	s.run("ip link set eth2 nomaster")
	c.awaitPorts("eth0", "eth1")
	c.takeOver(greeting, "eth0", "eth1")
}

// TestNoAllocation: only the first frame takes memory.
func TestNoAllocation(t *testing.T) {
	s := newSite(t)
	c := s.addCard(cardMAC, netfilter.Config{Bridge: "br0"})
	c.mu.Lock()
	defer c.mu.Unlock()
	s.send("eth0", slices.Repeat([][]byte{makeRequest(cardMAC, "a")}, 102)...)
	p := c.ports[s.host.Device("eth0").Attrs().Index]
	c.readFrame(p)
	p.inlet.opening.Wait()
	if n := testing.AllocsPerRun(100, func() { c.readFrame(p) }); n != 0 || c.ring.next != 102 {
		t.Errorf("%v allocations for each of %d frames", n, c.ring.next)
	}
}
