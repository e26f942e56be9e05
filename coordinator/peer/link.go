package peer

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/internal/certs"
	"colod/internal/util/bounded"
	"colod/internal/util/coarse"
)

// The peer is the other host. A frame is one unit on the connection: a hello, a heartbeat or a
// message (frame.go). A pair machine is the state machine that decides a host's role for one VM
// (package pair). Type liveness (liveness.go) counts the peer's silence.

// LinkOptions describe the link to one other host.
type LinkOptions struct {
	Self, Peer string
	// Addrs are the peer's addresses, the one to try first in front.
	Addrs    func() []string
	Boot     uint64
	Version  string
	Identity *certs.Identity
	// Installation distinguishes this machine from others with the same host name; "" if it is not
	// known.
	Installation string
	Interval     time.Duration // between heartbeats
	Timeout      time.Duration // silence after which Down is called
	Log          zerolog.Logger

	// Steady reports whether the peer is known to be alive by other means than this link's
	// connection, such as UDP heartbeats. While it is, a connection that breaks or is silent is
	// made again, and the peer counts as lost only after SteadyTimeout. Nil means never.
	Steady func() bool
	// IsExcused reports whether another component decides what the peer's present silence means.
	// The link does not count the silence then. It may be nil.
	IsExcused func() bool
	// Admit returns an error if the installation that greets as the peer must be refused.
	// Nil admits all.
	Admit func(installation string) error
	// Secured gets the TLS state of each new connection before the hosts exchange their hello, and
	// Greeted gets it afterwards. So when Greeted is called, the peer has run its Secured, and
	// expects the keys that both sides derive from the connection. Both may be nil.
	Secured func(cs *tls.ConnectionState) error
	Greeted func(cs *tls.ConnectionState)

	// The callbacks come from one goroutine at a time each and must not block. Up comes with every
	// new connection, Down when the other host is considered lost, Message with every message of a
	// VM, or of HostItself. Up and Down never overlap, and the later call is valid.
	Up      func()
	Down    func(reason string)
	Message func(vm, kind string, body []byte)
}

// HostItself takes the place of a VM's name in messages that are about the hosts. No VM has this
// name.
const HostItself = "@"

// SteadyTimeout is how long the connection may be missing while LinkOptions.Steady reports that the
// peer is alive.
const SteadyTimeout = 2 * time.Second

// Limits of the link.
const (
	sendQueue    = 1024 // frames; more unsent ones end the connection
	helloTimeout = 5 * time.Second
	dialTimeout  = 2 * time.Second
	redialMin    = 50 * time.Millisecond
	redialMax    = time.Second
	// reconnectTime is left for a connection over another path, after Timeout has shown that one is
	// dead.
	reconnectTime = time.Second
	// restEvery is the time between two beats while the link rests (see Link.watch).
	restEvery = coarse.Rest
)

// closeTimeout is how long Close waits for the peer to read what was sent. Tests on a busy machine
// wait longer.
var closeTimeout = 500 * time.Millisecond

// Link is the control connection (ClassCtl) to one other host. It carries heartbeats and the
// messages of the pair machines. There is one connection at a time, and it is made again whenever
// it breaks. The host with the smaller name dials.
type Link struct {
	o     LinkOptions
	start time.Time

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	// held from the decision for Up or Down to the end of that call; taken before mu
	turn sync.Mutex

	mu   sync.Mutex
	conn *linkConn // the present connection, or nil
	up   bool      // Up was called and Down was not
	live *liveness
	// the last beat had Steady set, and this host has not ended the rest since
	isPeerSteady bool

	rtt     atomic.Int64 // of the last heartbeat, ns
	heard   atomic.Int64 // when the last frame came, ns since start
	version atomic.Pointer[string]
	trouble atomic.Pointer[string] // why there is no connection
}

// Trouble is why the last connection failed or was refused; empty while there is a connection, and
// before the first attempt.
func (l *Link) Trouble() string {
	if s := l.trouble.Load(); s != nil {
		return *s
	}
	return ""
}

// Refused records why this host refused a connection that probably came from the peer. Trouble
// returns it.
func (l *Link) Refused(err error) {
	s := err.Error()
	l.trouble.Store(&s)
}

// linkConn is one connection.
type linkConn struct {
	tls  *tls.Conn
	out  chan *frame
	done chan struct{}
	once sync.Once
	why  error
	echo atomic.Pointer[echo] // of the last beat received

	roused chan struct{} // gets a value for a beat without Steady, which ends a rest
}

// echo is what is sent back of a heartbeat.
type echo struct {
	time int64         // its sender's
	at   time.Duration // when it was received
}

// end closes the connection; the first reason counts.
func (c *linkConn) end(why error) {
	c.once.Do(func() {
		c.why = why
		close(c.done)
		// The underlying connection, so that nothing waits for a close_notify.
		c.tls.NetConn().Close()
	})
}

// finish ends the connection once what is queued has been written.
func (c *linkConn) finish() {
	select {
	case c.out <- nil:
	default:
		return // the peer does not read
	}
	select {
	case <-c.done:
	case <-time.After(closeTimeout):
	}
}

func (c *linkConn) ended() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// NewLink makes a link; nothing happens before Start. Connections of class
// ctl whose certificate names the peer are given to Accept.
func NewLink(o LinkOptions) *Link {
	ctx, cancel := context.WithCancel(context.Background())
	l := &Link{o: o, start: time.Now(), ctx: ctx, cancel: cancel}
	l.live = newLiveness(o.Interval, o.Timeout, 0)
	return l
}

// Start begins to send heartbeats and, on the host with the smaller name, to connect.
func (l *Link) Start() {
	l.wg.Add(1)
	go l.watch()
	if l.o.Self < l.o.Peer {
		l.wg.Add(1)
		go l.dialLoop()
	}
}

// Close ends the link and waits for its goroutines. No callback comes afterwards. What was sent
// before goes out first, unless the peer does not read it within closeTimeout.
func (l *Link) Close() {
	l.mu.Lock()
	last := l.conn
	l.mu.Unlock()
	if last != nil {
		last.finish()
	}
	l.cancel()
	l.mu.Lock()
	if l.conn != nil {
		l.conn.end(errors.New("link is being closed"))
	}
	l.mu.Unlock()
	l.wg.Wait()
	l.turn.Lock() // waits for a call of Down that Lost has begun
	defer l.turn.Unlock()
}

// RTT is the time of the last heartbeat to the peer and back; 0 = not known.
func (l *Link) RTT() time.Duration { return time.Duration(l.rtt.Load()) }

// HeardAt is when the last frame of the peer came.
func (l *Link) HeardAt() time.Time { return l.start.Add(time.Duration(l.heard.Load())) }

// PeerVersion is the software version that the peer has sent in its hello, or "".
func (l *Link) PeerVersion() string {
	if p := l.version.Load(); p != nil {
		return *p
	}
	return ""
}

// Send queues a message of a VM's pair machine. Without a connection the message is dropped. That
// is safe because the pair machines send each other their state again at every new connection.
func (l *Link) Send(vm, kind string, body any) {
	b, err := json.Marshal(body)
	if err != nil {
		l.o.Log.Error().Err(err).Str("kind", kind).Msg("cannot encode a message")
		return
	}
	l.mu.Lock()
	c := l.conn
	l.mu.Unlock()
	if c != nil {
		c.send(&frame{VM: &note{Name: vm, Kind: kind, Body: b}})
	}
}

func (c *linkConn) send(f *frame) {
	select {
	case c.out <- f:
	default:
		c.end(fmt.Errorf("peer does not read: %d frames are unsent", sendQueue))
	}
}

// Cut ends the present connection, so that another is made; the peer does not count as lost because
// of that.
func (l *Link) Cut(reason string) {
	l.mu.Lock()
	c := l.conn
	l.mu.Unlock()
	if c != nil {
		c.end(errors.New(reason))
	}
}

// Lost tells the link that the peer is known to be lost in another way than by
// its silence here.
func (l *Link) Lost(reason string) {
	l.turn.Lock()
	defer l.turn.Unlock()
	if l.ctx.Err() == nil {
		l.down(reason, reason)
	}
}

// declareSilent is Lost for a peer that was silent for limit. It does nothing if a frame has
// arrived meanwhile.
func (l *Link) declareSilent(limit time.Duration) {
	l.turn.Lock()
	defer l.turn.Unlock()
	l.mu.Lock()
	lost := l.live.lost && l.up
	l.mu.Unlock()
	if lost {
		l.down(fmt.Sprintf("silent for %s", limit), fmt.Sprintf("it sent nothing for %s", limit))
	}
}

// down ends the present connection and calls Down, if the peer counted as up. why is the
// connection's error, and reason goes to Down. The caller holds turn.
func (l *Link) down(why, reason string) {
	l.mu.Lock()
	c, up := l.conn, l.up
	l.up = false
	l.mu.Unlock()
	if c != nil {
		c.end(errors.New(why))
	}
	if up {
		l.o.Down(reason)
	}
}

// greeted calls Up, unless the connection has ended since it was made.
func (l *Link) greeted(c *linkConn) {
	l.turn.Lock()
	defer l.turn.Unlock()
	l.mu.Lock()
	up := l.conn == c && !c.ended()
	if up {
		l.up = true
		l.live.noteFrame(time.Since(l.start))
	}
	l.mu.Unlock()
	if up {
		l.o.Up()
	}
}

// Addrs are the two ends of the present connection; nil if there is none.
func (l *Link) Addrs() (local, remote net.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn == nil {
		return nil, nil
	}
	c := l.conn.tls.NetConn()
	return c.LocalAddr(), c.RemoteAddr()
}

// limit is the silence after which the peer counts as lost.
func (l *Link) limit() time.Duration {
	if l.o.Steady != nil && l.o.Steady() {
		return max(l.o.Timeout+reconnectTime, SteadyTimeout)
	}
	return l.o.Timeout
}

// watch counts silence and sends heartbeats.
//
// While both hosts say in their beats that the other one is steady, the beats only have to show
// within SteadyTimeout that the connection works. The link then rests: it sends and looks once in
// restEvery. The rest ends when either host stops saying so, a beat is late, or the connection ends.
func (l *Link) watch() {
	defer l.wg.Done()
	var seq uint64
	var resting *linkConn // the connection, while the link rests
	wasSteady := false
	for i := 0; l.awaitLook(resting); i++ {
		now, limit := time.Since(l.start), l.limit()
		isExcused := l.o.IsExcused != nil && l.o.IsExcused()
		isSteady := limit > l.o.Timeout && !isExcused && l.o.Interval < restEvery
		isBeatDue := i%2 == 0 || resting != nil || isSteady != wasSteady
		wasSteady = isSteady
		l.mu.Lock()
		c := l.conn
		if resting != nil {
			l.live.endRest(now)
		}
		if l.isPeerSteady && !isSteady { // the peer learns only from the next beat that its rest is over
			l.isPeerSteady = false
			l.live.forgiveRest()
		}
		l.live.timeout = limit
		lost := !isExcused && l.live.look(now)
		resting = nil
		if c != nil && !c.ended() && l.isPeerSteady && l.live.isTimely() {
			resting = c
		}
		l.mu.Unlock()
		if c != nil && isBeatDue {
			seq++
			b := &beat{Seq: seq, Time: int64(now), Steady: isSteady}
			if e := c.echo.Load(); e != nil {
				b.Echo, b.Held = e.time, int64(now-e.at)
			}
			c.send(&frame{Beat: b})
		}
		if lost {
			l.declareSilent(limit)
		}
	}
}

// awaitLook waits until watch has to look again. It returns false if the link is closed.
func (l *Link) awaitLook(resting *linkConn) bool {
	wait := l.o.Interval / 2
	var ended, roused <-chan struct{}
	if resting != nil {
		wait, ended, roused = restEvery, resting.done, resting.roused
	}
	select {
	case <-l.ctx.Done():
		return false
	case <-coarse.After(wait):
	case <-ended:
	case <-roused:
	}
	return true
}

func (l *Link) dialLoop() {
	defer l.wg.Done()
	wait := redialMin
	var last string
	for l.ctx.Err() == nil {
		began := time.Now()
		err := l.dial()
		if l.ctx.Err() != nil {
			return
		}
		l.Refused(err)
		if s := err.Error(); s != last {
			last = s
			l.o.Log.Info().Str("peer", l.o.Peer).Err(err).Msg("no ctl connection")
		}
		if time.Since(began) > 2*redialMax {
			wait = redialMin
		}
		if bounded.Sleep(l.ctx, wait) != nil {
			return
		}
		wait = min(2*wait, redialMax)
	}
}

// dial makes one connection and serves it until it ends.
func (l *Link) dial() error {
	raw, err := DialAny(l.ctx, l.o.Addrs(), ClassCtl, false)
	if err != nil {
		return err
	}
	return l.run(raw, tls.Client(raw, l.o.Identity.Client(l.o.Peer)))
}

// Accept serves a connection that the peer made, after its TLS handshake,
// until it ends.
func (l *Link) Accept(conn *tls.Conn) {
	l.mu.Lock()
	if l.ctx.Err() != nil {
		l.mu.Unlock()
		conn.NetConn().Close()
		return
	}
	l.wg.Add(1)
	l.mu.Unlock()
	defer l.wg.Done()
	if err := l.run(conn.NetConn(), conn); l.ctx.Err() == nil {
		l.o.Log.Info().Str("peer", l.o.Peer).Err(err).Msg("ctl connection ended")
	}
}

// run makes the connection the link's present one, and reads it.
func (l *Link) run(raw net.Conn, conn *tls.Conn) error {
	stop := context.AfterFunc(l.ctx, func() { raw.Close() })
	defer stop()
	defer raw.Close()
	_ = raw.SetDeadline(time.Now().Add(helloTimeout))
	if err := conn.HandshakeContext(l.ctx); err != nil {
		return fmt.Errorf("secure the connection: %w", certs.Explain(err))
	}
	state := conn.ConnectionState()
	name, err := certs.PeerName(state)
	if err != nil {
		return err
	}
	if name != l.o.Peer {
		return fmt.Errorf("the certificate belongs to host %q, not to %q", name, l.o.Peer)
	}
	if l.o.Secured != nil {
		if err := l.o.Secured(&state); err != nil {
			return err
		}
	}
	hi, err := appendFrame(nil, &frame{Hello: &hello{Host: l.o.Self, Boot: l.o.Boot, Version: l.o.Version, Installation: l.o.Installation}})
	if err != nil {
		return err
	}
	if _, err := conn.Write(hi); err != nil {
		return fmt.Errorf("send hello: %w", err)
	}
	r := bufio.NewReader(conn)
	f, buf, err := readFrame(r, nil)
	switch {
	case err != nil:
		return fmt.Errorf("read hello: %w", certs.Explain(err))
	case f.Hello == nil:
		return fmt.Errorf("%w: the first one is no hello", ErrFrame)
	case f.Hello.Host != l.o.Peer:
		return fmt.Errorf("%w: hello of %q over the certificate of %q", ErrFrame, f.Hello.Host, l.o.Peer)
	}
	// Check before this connection replaces that of the right machine.
	if l.o.Admit != nil {
		if err := l.o.Admit(f.Hello.Installation); err != nil {
			return err
		}
	}
	l.version.Store(&f.Hello.Version)
	l.trouble.Store(nil)
	_ = raw.SetDeadline(time.Time{})

	c := &linkConn{tls: conn, out: make(chan *frame, sendQueue), done: make(chan struct{}), roused: make(chan struct{}, 1)}
	if !l.adopt(c) {
		return errors.New("link is being closed")
	}
	var wg sync.WaitGroup
	wg.Go(func() { c.write(l.o.Timeout) })
	if l.o.Greeted != nil {
		l.o.Greeted(&state)
	}
	l.greeted(c)
	err = l.read(c, r, buf)
	c.end(err)
	wg.Wait()
	l.mu.Lock()
	if l.conn == c {
		l.conn = nil
	}
	l.mu.Unlock()
	return c.why
}

// adopt makes c the present connection; an older one ends.
func (l *Link) adopt(c *linkConn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() != nil {
		return false
	}
	if l.conn != nil {
		l.conn.end(errors.New("replaced by a newer connection"))
	}
	l.conn, l.isPeerSteady = c, false
	l.live.noteFrame(time.Since(l.start))
	return true
}

func (l *Link) read(c *linkConn, r *bufio.Reader, buf []byte) error {
	for {
		f, b, err := readFrame(r, buf)
		if err != nil {
			if c.ended() {
				return c.why
			}
			return err
		}
		buf = b
		l.heard.Store(int64(time.Since(l.start)))
		l.mu.Lock()
		if l.conn != c {
			l.mu.Unlock()
			return errors.New("replaced by a newer connection")
		}
		l.live.noteFrame(time.Since(l.start))
		if f.Beat != nil {
			l.isPeerSteady = f.Beat.Steady
		}
		l.mu.Unlock()
		switch {
		case f.Beat != nil:
			if !f.Beat.Steady {
				select {
				case c.roused <- struct{}{}:
				default:
				}
			}
			now := time.Since(l.start)
			c.echo.Store(&echo{time: f.Beat.Time, at: now})
			if f.Beat.Echo > 0 {
				if rtt := int64(now) - f.Beat.Echo - f.Beat.Held; rtt > 0 {
					l.rtt.Store(rtt)
				}
			}
		case f.VM != nil:
			l.o.Message(f.VM.Name, f.VM.Kind, f.VM.Body)
		default:
			return fmt.Errorf("%w: a second hello", ErrFrame)
		}
	}
}

// write sends the queued frames. Several frames that wait go into one TLS record. A nil frame asks
// it to close the connection.
func (c *linkConn) write(timeout time.Duration) {
	var buf []byte
	for {
		var f *frame
		select {
		case <-c.done:
			return
		case f = <-c.out:
		}
		buf = buf[:0]
		for f != nil {
			var err error
			if buf, err = appendFrame(buf, f); err != nil {
				c.end(err)
				return
			}
			if len(buf) >= MaxFrame || len(c.out) == 0 {
				break
			}
			f = <-c.out
		}
		_ = c.tls.SetWriteDeadline(time.Now().Add(max(timeout, time.Second)))
		if _, err := c.tls.Write(buf); err != nil {
			c.end(fmt.Errorf("send: %w", err))
			return
		}
		if f == nil {
			// Close only this direction. A full close with unread beats of the peer would send a
			// reset, which discards the data that is still under way. The peer closes the other
			// direction.
			if t, ok := c.tls.NetConn().(*net.TCPConn); !ok || t.CloseWrite() != nil {
				c.end(errors.New("link is being closed"))
			}
			return
		}
	}
}
