package datapath

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/rpc"
	"net/rpc/jsonrpc"
	"os"
	"os/exec"
	"runtime/pprof"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"colod/bench/rig"
	"colod/internal/frame"
	"colod/internal/sys/priority"
	"colod/internal/test/conntest"
	"colod/netfilter"
	"colod/proxy"
	"colod/proxy/netnstest"
)

// This file runs one host's data path in a process of its own, as in service. In a shared process,
// the two data paths and the stand-ins for QEMU (pair.go) would wake each other without a thread
// ever going to sleep. The process is told what to do over its standard input, in JSON.

// Settings configure the process that runs one host's data path.
type Settings struct {
	Side string // a or b
	Dir  string // for the file of netfilter.Path
	Keys conntest.Keys
}

// Session begins a protection.
type Session struct{ Key [16]byte }

// Moment is one step of a checkpoint.
type Moment struct {
	N  uint64
	At time.Time
}

// Host is the service of a host's process. Its methods are those of net/rpc.
type Host struct {
	side string
	px   *proxy.Proxy
	path *netfilter.Path
	conf *tls.Config
	ln   net.Listener
	link *proxy.Link

	mu     sync.Mutex
	faults []string
	n      int           // how many there were
	more   chan struct{} // closed at the next one
	ended  chan struct{} // closed at the end of the process's standard input
}

// HostMain is the main function of a host's process, which ends with its standard input.
func HostMain(args []string, stderr io.Writer) int {
	fs := flag.NewFlagSet("datapath-node", flag.ContinueOnError)
	fs.SetOutput(stderr)
	profile := fs.String("cpuprofile", "", "write a CPU profile to this file")
	if fs.Parse(args) != nil {
		return 2
	}
	err := priority.Raise() // as colod run does
	if err == nil && *profile != "" {
		var f *os.File
		if f, err = os.Create(*profile); err == nil {
			defer f.Close()
			if err = pprof.StartCPUProfile(f); err == nil {
				defer pprof.StopCPUProfile()
			}
		}
	}
	n := &Host{more: make(chan struct{}), ended: make(chan struct{})}
	s := rpc.NewServer()
	if err == nil {
		err = s.RegisterName("Host", n)
	}
	if err != nil {
		fmt.Fprintf(stderr, "datapath-node: %v\n", err)
		return 1
	}
	s.ServeCodec(jsonrpc.NewServerCodec(pipes{ReadCloser: os.Stdin, out: os.Stdout, end: sync.OnceFunc(func() { close(n.ended) })}))
	if err := n.end(); err != nil {
		fmt.Fprintf(stderr, "datapath-node: %v\n", err)
		return 1
	}
	return 0
}

// pipes is a connection of two pipes.
type pipes struct {
	io.ReadCloser
	out io.WriteCloser
	end func() // called at the end of what can be read
}

func (p pipes) Read(b []byte) (int, error) {
	n, err := p.ReadCloser.Read(b)
	if err != nil {
		p.end()
	}
	return n, err
}

func (p pipes) Write(b []byte) (int, error) { return p.out.Write(b) }
func (p pipes) Close() error                { return errors.Join(p.ReadCloser.Close(), p.out.Close()) }

// None is the argument, or the answer, where there is none.
type None struct{}

// Open makes the data path.
func (n *Host) Open(s Settings, _ *None) (err error) {
	n.side = s.Side
	if n.conf, err = s.Keys.Config(); err != nil {
		return err
	}
	tap, up := "tap"+s.Side, "up"+s.Side
	if n.path, err = netfilter.Open(netfilter.Config{Bridge: "br0", Tap: tap, Uplink: up, Owner: "bench-" + s.Side, Dir: s.Dir}); err != nil {
		return err
	}
	mac, err := net.ParseMAC(vmMAC)
	if err != nil {
		return err
	}
	n.px, err = proxy.Open(proxy.Options{
		VM: "bench", Tap: tap, Uplink: up, MAC: mac, Path: n.path, HoldMin: hold, HoldMax: hold, Log: zerolog.Nop(), Events: n.event,
	})
	return err
}

// end removes what Open made.
func (n *Host) end() error {
	if n.px != nil {
		n.px.Close()
	}
	if n.path != nil {
		return n.path.Remove()
	}
	return nil
}

// Listen answers at which address Accept will wait.
func (n *Host) Listen(_ None, addr *string) (err error) {
	if n.ln, err = net.Listen("tcp", linkAddr); err == nil {
		*addr = n.ln.Addr().String()
	}
	return err
}

// Accept makes the link's listening end.
func (n *Host) Accept(None, *None) error {
	defer n.ln.Close()
	raw, err := n.ln.Accept()
	if err != nil {
		return err
	}
	n.link, err = shake(context.Background(), raw, n.conf, true)
	return err
}

// Dial makes the link's other end.
func (n *Host) Dial(addr string, _ *None) error {
	raw, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	n.link, err = shake(context.Background(), raw, n.conf, false)
	return err
}

func (n *Host) RunUnprotected(None, *None) error { return n.px.RunUnprotected(context.Background()) }
func (n *Host) BecomeUnprotected(None, *None) error {
	return n.px.BecomeUnprotected(context.Background())
}

func (n *Host) StartSecondary(s Session, _ *None) error {
	return n.px.StartSecondary(context.Background(), n.link, proxy.Session{Key: s.Key, TapFD: -1})
}

func (n *Host) StartPrimary(s Session, _ *None) error {
	return n.px.StartPrimary(context.Background(), n.link, proxy.Session{Key: s.Key, TapFD: -1})
}

func (n *Host) BeginCheckpoint(m Moment, _ *None) error {
	return n.px.BeginCheckpoint(context.Background(), m.N)
}

func (n *Host) SecondaryStopped(m Moment, _ *None) error { n.px.SecondaryStopped(m.At); return nil }
func (n *Host) SecondaryResumed(m Moment, _ *None) error { n.px.SecondaryResumed(m.At); return nil }
func (n *Host) Stopped(m Moment, _ *None) error          { n.px.Stopped(m.N, m.At); return nil }

func (n *Host) EndCheckpoint(m Moment, _ *None) error {
	return n.px.EndCheckpoint(context.Background(), m.N, m.At)
}

func (n *Host) Stats(_ None, s *proxy.Stats) error {
	*s = n.px.Stats()
	s.Delay, s.Hold = nil, nil // not for JSON
	return nil
}

// event notes what spoils a measurement. It runs on the data path's goroutine.
func (n *Host) event(e proxy.Event) {
	var text string
	switch e := e.(type) {
	case proxy.Diverged:
		if e.Key.Kind == frame.KindND || e.Key.Kind == frame.KindGroup || e.Key.Kind == frame.KindARP {
			return // the stand-ins' kernels do not start in the same instant
		}
		text = fmt.Sprintf("the guests differ: %s in %s: %s", e.Reason, e.Key, e.Detail)
	case proxy.OutputLost:
		text = fmt.Sprintf("%d frames of guest %s were lost", e.Frames, n.side)
	case proxy.InputLost:
		text = fmt.Sprintf("%d frames of input were not mirrored", e.Frames)
	case proxy.LinkLost:
		if errors.Is(e.Err, net.ErrClosed) || errors.Is(e.Err, io.EOF) {
			return // a change of mode
		}
		text = fmt.Sprintf("link of %s lost: %v", n.side, e.Err)
	default:
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.faults = append(n.faults, text)
	n.n++
	close(n.more)
	n.more = make(chan struct{})
}

// Wait answers how many faults there were, once they are more than those.
func (n *Host) Wait(than int, now *int) error {
	for {
		n.mu.Lock()
		*now = n.n
		more := n.more
		n.mu.Unlock()
		if *now > than {
			return nil
		}
		select {
		case <-more:
		case <-n.ended:
			return io.EOF
		}
	}
}

// Faults answers what spoilt a measurement since the last call.
func (n *Host) Faults(_ None, texts *[]string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	*texts, n.faults = append([]string{}, n.faults...), nil // null would be no answer
	return nil
}

// remote is a host's process, as the benchmark calls it.
type remote struct {
	t   *rig.TB
	rpc *rpc.Client
	cmd *exec.Cmd
}

// start starts a host's process in the namespace.
func start(t *rig.TB, host *netnstest.NS, args ...string) *remote {
	self, err := os.Executable()
	t.Must(err)
	c := host.Command(context.WithoutCancel(t.Context()), self, append([]string{"datapath-node"}, args...)...)
	c.Stderr = os.Stderr
	in, err := c.StdinPipe()
	t.Must(err)
	out, err := c.StdoutPipe()
	t.Must(err)
	t.Must(host.Start(c))
	r := &remote{t: t, cmd: c, rpc: jsonrpc.NewClient(pipes{ReadCloser: out, out: in, end: func() {}})}
	t.Cleanup(func() {
		in.Close() // its end
		ended := make(chan error, 1)
		go func() { ended <- c.Wait() }()
		select {
		case err := <-ended:
			if err != nil {
				t.Errorf("process of a data path: %v", err)
			}
		case <-time.After(20 * time.Second):
			t.Errorf("the process of a data path does not end")
			_ = c.Cancel()
			<-ended
		}
		r.rpc.Close()
	})
	return r
}

// call calls a method.
func (r *remote) call(ctx context.Context, method string, arg, answer any) error {
	if answer == nil {
		answer = &None{}
	}
	c := r.rpc.Go("Host."+method, arg, answer, make(chan *rpc.Call, 1))
	select {
	case <-c.Done:
		if c.Error != nil {
			return fmt.Errorf("data path: %s: %w", method, c.Error)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("data path: %s: %w", method, ctx.Err())
	}
}

// must is call for what ends the benchmark.
func (r *remote) must(ctx context.Context, method string, arg, answer any) {
	r.t.Helper()
	r.t.Must(r.call(ctx, method, arg, answer))
}

// stats are those of the data path.
func (r *remote) stats(ctx context.Context) (s proxy.Stats) {
	r.must(ctx, "Stats", None{}, &s)
	return s
}

// used is the processor time of the process.
func (r *remote) used() rig.CPU {
	c, err := rig.ProcessCPU(r.cmd.Process.Pid)
	r.t.Must(err)
	return c
}
