package trial

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"colod/coordinator/api"
	"colod/coordinator/health/tally"
	"colod/coordinator/host/platform"
	"colod/coordinator/witness"
	"colod/internal/certs"
	"colod/internal/sys/hostnet"
	"colod/internal/sys/netconn"
	"colod/internal/util/termsafe"
	"colod/netfilter"
)

// This file has the requests between the two hosts of a trial, and the checks that each host makes
// of the trial's VM. A request is a line of JSON (question), and so is its answer (reply).

// A trial tests two hosts with a temporary VM. trial.go defines Trials, which is this host's part
// in it, and the description of that VM. The VM is removed when its lease ends, and requests renew
// the lease. A step is an action of a full trial (steps.go). "Sight" is the check whether a host
// reaches the VM and the other host's bridge.
//
// The host on which the trial was started sends these requests:
//   - begin gives the other host the VM, and that host opens its driver.
//   - meet follows when the first host has opened its own driver. The other host's pair machine is
//     then told that the first host is up.
//   - look fetches the other host's results, and renews the lease there.
//   - kill kills the primary's QEMU, if that runs on the other host.
//   - end removes the VM.
//
// The primary's host sends lose, and then meet, when it imitates its own failure (fallSilent). Its
// real heartbeats must continue for the other VMs, so only a request can cause that takeover.

// The requests of one host of a trial to the other. Each request has its own connection.
const (
	doBegin = "begin" // the VM's kernel and initrd follow
	doMeet  = "meet"  // the asking host now runs its driver, and has missed earlier messages
	doLook  = "look"
	doKill  = "kill"
	doLose  = "lose" // treat the asking host as lost
	doEnd   = "end"
)

type question struct {
	Do     string `json:"do"`
	VM     *vm    `json:"guest"`
	Kernel int64  `json:"kernel,omitempty"` // bytes
	Initrd int64  `json:"initrd,omitempty"`
	Sight  bool   `json:"sight,omitempty"`
	Host   string `json:"host,omitempty"` // address of the asking host's bridge
	Step   string `json:"step,omitempty"`
	Client bool   `json:"client,omitempty"`
}

type reply struct {
	Error string        `json:"error,omitempty"`
	Host  api.TrialNode `json:"node"`
}

// Limits of a request between the hosts of a trial.
const (
	withFiles   = 5 * time.Minute  // with the files, over a slow link
	patience    = 90 * time.Second // removing the trial's VM may take long
	sightLimit  = 3 * time.Second  // for all checks of the network together
	maxTrialAsk = 64 << 10         // bytes of the line of JSON
)

// ask sends a request, and the files after it, to the other host of a trial.
func (n *Trials) ask(ctx context.Context, with string, ask question, files ...io.Reader) (*api.TrialNode, error) {
	limit := patience
	if len(files) > 0 {
		limit = withFiles
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	fail := func(err error) (*api.TrialNode, error) {
		return nil, fmt.Errorf("ask host %s to %s the trial: %w", with, ask.Do, certs.Explain(err))
	}
	raw, err := n.Dial(ctx, with)
	if err != nil {
		return fail(err)
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { netconn.CloseHard(raw) })()
	conn := tls.Client(netconn.Gather(raw), n.Identity.Client(with))
	if err := conn.HandshakeContext(ctx); err != nil {
		return fail(err)
	}
	line, err := json.Marshal(ask)
	if err != nil {
		return fail(err)
	}
	if _, err := conn.Write(append(line, '\n')); err != nil {
		return fail(err)
	}
	for _, f := range files {
		if _, err := io.Copy(conn, f); err != nil {
			return fail(err)
		}
	}
	var a reply
	if err := json.NewDecoder(io.LimitReader(conn, 1<<20)).Decode(&a); err != nil {
		return fail(err)
	}
	if a.Error != "" {
		return nil, errors.New(a.Error)
	}
	return &a.Host, nil
}

// offer sends the trial's VM, with its kernel and initrd, to the other host.
func (n *Trials) offer(ctx context.Context, g *vm) error {
	ask := question{Do: doBegin, VM: g}
	var files []io.Reader
	for _, part := range []struct {
		name string
		size *int64
	}{{"kernel", &ask.Kernel}, {"initrd", &ask.Initrd}} {
		f, err := os.Open(n.file(part.name))
		if err != nil {
			return err
		}
		defer f.Close()
		st, err := f.Stat()
		if err != nil {
			return err
		}
		*part.size = st.Size()
		files = append(files, n.renewWhileReading(f))
	}
	_, err := n.ask(ctx, g.With, ask, files...)
	return err
}

// Handle answers another host's request about a trial.
func (n *Trials) Handle(ctx context.Context, raw net.Conn, _ bool) {
	conn, name, err := n.Accept(ctx, raw)
	if err != nil {
		return
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	_ = conn.SetDeadline(time.Now().Add(withFiles))
	var a reply
	host, err := n.answer(ctx, name, bufio.NewReaderSize(conn, maxTrialAsk))
	if err != nil {
		a.Error = err.Error()
	} else {
		a.Host = *host
	}
	_ = json.NewEncoder(conn).Encode(a) // fails only if the other host has hung up
	_ = conn.CloseWrite()
}

func (n *Trials) answer(ctx context.Context, from string, r *bufio.Reader) (*api.TrialNode, error) {
	line, err := r.ReadSlice('\n')
	if err != nil {
		return nil, fmt.Errorf("read the question about a trial: %w", err)
	}
	var ask question
	if err := json.Unmarshal(line, &ask); err != nil || ask.VM == nil {
		return nil, errors.New("the request about a trial cannot be read; run the same release of colod on both hosts")
	}
	g := ask.VM
	if ask.Do == doBegin {
		g.With = from
		return &api.TrialNode{}, n.join(g, ask.Kernel, ask.Initrd, r)
	}
	own := n.vm.Load()
	if own == nil || own.Name != g.Name || own.With != from {
		if ask.Do == doEnd {
			return &api.TrialNode{}, nil
		}
		return nil, fmt.Errorf("host %s no longer has the VM of trial %s", n.Config.Node, g.Name)
	}
	switch ask.Do {
	case doMeet:
		n.Meet(g.Name, from)
		return &api.TrialNode{}, nil
	case doLook:
		n.renew()
		err := n.runStep(ctx, own, ask.Step)
		t := n.lookHere(ctx, own, ask.Sight, ask.Host)
		// Client asks this host to keep a client running that gets echoes from the VM (client.go).
		if ask.Client {
			t.Echoes, t.ClientProblem = n.keepClient(own.target(n.bridge(own)))
		}
		return t, err
	case doLose:
		return &api.TrialNode{}, n.loseOther(ctx, g.Name, from)
	case doKill:
		return &api.TrialNode{}, n.killHere(ctx, g.Name)
	case doEnd:
		return &api.TrialNode{}, n.drop(g.Name, false)
	}
	return nil, fmt.Errorf("host %s does not know the trial request %q; run the same release of colod on both hosts", n.Config.Node, ask.Do)
}

// join takes part in the trial that another host begins.
func (n *Trials) join(g *vm, kernel, initrd int64, files io.Reader) error {
	if !Is(g.Name) {
		return fmt.Errorf("%q is not the name of a trial", g.Name)
	}
	if !n.changing.TryLock() {
		return fmt.Errorf("host %s: %w", n.Config.Node, errRuns)
	}
	if n.vm.Load() != nil {
		n.changing.Unlock()
		return fmt.Errorf("host %s: %w", n.Config.Node, errRuns)
	}
	err := n.storeFiles(g, kernel, initrd, files)
	if err == nil {
		err = n.open(g)
	}
	n.changing.Unlock()
	if err != nil {
		return errors.Join(err, n.drop(g.Name, false))
	}
	n.Log.Info().Str("pair", g.Name).Str("with", g.With).Msg("this host takes part in a trial")
	return nil
}

// Look returns the state of the trial's VM on both hosts, after running the requested step, if any.
// It also renews the trial's lease.
func (n *Trials) Look(ctx context.Context, req api.TrialLook) (*api.Trial, error) {
	g := n.vm.Load()
	if g == nil {
		return nil, errNone
	}
	n.renew()
	t := &api.Trial{Full: g.Full, Pair: g.Name, MAC: g.MAC, IPv4: g.IPv4, IPv6: g.IPv6, Target: g.target(n.bridge(g)).String()}
	host, _ := findLinkLocal(n.bridge(g))
	ask := question{Do: doLook, VM: &vm{Name: g.Name}, Sight: req.Sight, Host: host.WithZone("").String(), Client: req.Client}
	if req.On == g.With {
		ask.Step = req.Step
	} else if err := n.runStep(ctx, g, req.Step); err != nil {
		return nil, err
	}
	there, err := n.ask(ctx, g.With, ask)
	if err != nil && ask.Step != "" {
		return nil, err
	}
	if err != nil {
		there = &api.TrialNode{Node: g.With, Pair: api.PairStatus{Problem: err.Error()}}
	}
	t.Nodes = []api.TrialNode{*n.lookHere(ctx, g, req.Sight, there.Address), *there}
	return t, nil
}

// target returns the VM's address for clients on a host with that bridge. That is the IPv4 address
// if the operator has given one (Routed), and otherwise the IPv6 address on the bridge's link.
func (g *vm) target(bridge string) netip.Addr {
	if g.Routed {
		return parseAddr(g.IPv4)
	}
	return parseAddr(g.IPv6).WithZone(bridge)
}

// parseAddr returns the zero address if s is not an address.
func parseAddr(s string) netip.Addr {
	a, _ := netip.ParseAddr(s)
	return a
}

// lookHere returns the state of the trial's VM on this host. With sight it also runs the slower
// checks of the network. host is the address of the other host's bridge.
func (n *Trials) lookHere(ctx context.Context, g *vm, sight bool, host string) *api.TrialNode {
	t, bridge := n.Here(g.Name, g.With), n.bridge(g)
	t.Bridge, t.TimeoutMS = bridge, n.Config.Heartbeat.Timeout.D().Milliseconds()
	if dev, err := net.InterfaceByName(bridge); err == nil {
		t.MTU = dev.MTU
	}
	if sight { // these take longer
		t.Bond = hostnet.FindBond(n.Self().Address)
		found, _ := netfilter.Firewall(bridge) // the trial's clients test the firewall anyway
		for _, f := range found {
			if !t.FirewallDrops {
				t.Firewall, t.FirewallCure, t.FirewallDrops = f.String(), f.Cure, f.Certain
			}
		}
	}
	var u unix.Utsname
	if unix.Uname(&u) == nil {
		t.Linux = unix.ByteSliceToString(u.Release[:])
	}
	if own, err := findLinkLocal(bridge); err == nil {
		t.Address = own.WithZone("").String()
	}
	t.RecordMS, t.RecordProblem, t.RecordCure = n.tryRecord(ctx, g.Name)
	if sight {
		t.Sight = n.sight(ctx, g, bridge, parseAddr(host))
	}
	qemu, _ := n.QEMU(g.Name)
	qctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	t.KVM = runsWithKVM(qctx, qemu)
	return t
}

// runsWithKVM reports whether a QEMU uses KVM; nil if QEMU does not answer.
func runsWithKVM(ctx context.Context, qemu *platform.Running) *bool {
	q, err := qemu.QMP()
	if err != nil {
		return nil
	}
	usesKVM, err := q.UsesKVM(ctx)
	if err != nil {
		return nil
	}
	return &usesKVM
}

// tryRecord measures how long the witness takes to write, or finds out why it would not write.
func (n *Trials) tryRecord(ctx context.Context, vm string) (ms float64, problem, cure string) {
	ctx, cancel := context.WithTimeout(ctx, n.Config.Arbiter.Limit())
	defer cancel()
	began := time.Now()
	err := n.Witness.Ready(ctx, vm)
	ms = tally.MS(time.Since(began))
	if why := new(witness.NotReadyError); errors.As(err, &why) {
		return ms, why.Problem, why.Cure
	}
	if err != nil {
		return ms, err.Error(), ""
	}
	return ms, "", ""
}

// sight checks whether this host reaches the VM, by TCP and ARP, and the other host's bridge.
func (n *Trials) sight(ctx context.Context, g *vm, bridge string, host netip.Addr) *api.TrialSight {
	ctx, cancel := context.WithTimeout(ctx, sightLimit)
	defer cancel()
	s := &api.TrialSight{TCPMS: -1, ARPMS: -1, DirectMS: -1}
	var tcp, arp, direct, other error
	var wg sync.WaitGroup
	wg.Go(func() {
		var took time.Duration
		if took, tcp = Echo(ctx, g.target(bridge)); tcp == nil {
			s.TCPMS = tally.MS(took)
		}
	})
	wg.Go(func() {
		var took time.Duration
		if took, arp = askByARP(ctx, bridge, broadcastMAC, parseAddr(g.IPv4)); arp == nil {
			s.ARPMS = tally.MS(took)
		}
		mac, err := net.ParseMAC(g.MAC)
		if arp != nil || err != nil {
			return
		}
		// This request follows the broadcast, because the answers to the two cannot be told apart.
		if took, direct = askByARP(ctx, bridge, mac, parseAddr(g.IPv4)); direct == nil {
			s.DirectMS = tally.MS(took)
		}
	})
	if host.IsValid() {
		wg.Go(func() { s.Host, other = findNeighbour(ctx, bridge, host) })
	}
	wg.Wait()
	if err := errors.Join(tcp, arp, direct, other); err != nil {
		s.Error = termsafe.Foreign(err.Error())
	}
	return s
}

// Kill kills the primary, wherever it runs, as a failure would.
func (n *Trials) Kill(ctx context.Context) error {
	g := n.vm.Load()
	if g == nil {
		return errNone
	}
	if _, primary := n.QEMU(g.Name); primary {
		return n.killHere(ctx, g.Name)
	}
	_, err := n.ask(ctx, g.With, question{Do: doKill, VM: &vm{Name: g.Name}})
	return err
}

func (n *Trials) killHere(ctx context.Context, name string) error {
	qemu, primary := n.QEMU(name)
	if qemu == nil || !primary {
		return fmt.Errorf("host %s does not run the trial's primary", n.Config.Node)
	}
	return qemu.Kill(ctx) // as a failure would, so that the other host takes over
}
