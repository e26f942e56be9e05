package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// This file has the Link, the TLS connection to the peer, which is the data path on the other host.
// It has the handshake, the framing of messages, and reads and writes that never block. wire.go has
// the messages themselves.

// Limits of the link between the two data paths.
const (
	// maxMessage bounds one message: a 64 KiB segment with its headers and virtio-net header (at
	// most 66,048 bytes, see proxy/afpacket), and the message's own fields.
	maxMessage = 70 * 1024
	// softBacklog is the number of unsent bytes above which input is not mirrored. The primary then
	// reports InputLost, and a checkpoint brings the secondary up to date.
	softBacklog = 32 << 20
	// hardBacklog is the number of unsent bytes above which the link is closed, because the peer
	// has stopped reading.
	hardBacklog = 64 << 20
	// linkReadChunk is the least room for plaintext in one read. A TLS record carries at most 16
	// KiB.
	linkReadChunk = 64 << 10
)

// ErrBacklog means that the peer has stopped reading the link.
var ErrBacklog = errors.New("peer does not read the net link: unsent data exceeds 64 MiB")

// errWouldBlock is returned by a transport whose socket has nothing to read. It is a temporary
// net.Error, so crypto/tls passes it on without ending the connection, and keeps any partial
// record.
type errWouldBlock struct{}

func (errWouldBlock) Error() string   { return "would block" }
func (errWouldBlock) Timeout() bool   { return true }
func (errWouldBlock) Temporary() bool { return true }

// transport is the net.Conn below TLS. During the handshake it wraps the TCP connection. Afterwards
// it uses a nonblocking socket: reads never wait, and writes go to a buffer that flush sends.
type transport struct {
	net.Conn // set during the handshake only

	fd      int    // the socket after the handshake; -1 once it is closed
	drained bool   // the last read has emptied the socket
	out     []byte // encrypted bytes that are not sent yet
}

func (t *transport) Read(b []byte) (int, error) {
	if t.Conn != nil {
		return t.Conn.Read(b)
	}
	if t.drained {
		return 0, errWouldBlock{} // poll reports what has arrived since
	}
	for {
		n, err := unix.Read(t.fd, b)
		switch {
		case n > 0:
			t.drained = n < len(b)
			return n, nil
		case err == unix.EINTR:
			continue
		case err == unix.EAGAIN:
			return 0, errWouldBlock{}
		case err != nil:
			return 0, os.NewSyscallError("read", err)
		}
		return 0, io.EOF
	}
}

func (t *transport) Write(b []byte) (int, error) {
	if t.Conn != nil {
		return t.Conn.Write(b)
	}
	t.out = append(t.out, b...)
	return len(b), nil
}

// SetWriteDeadline and Close are called by crypto/tls when it ends a connection.
func (t *transport) SetWriteDeadline(d time.Time) error {
	if t.Conn != nil {
		return t.Conn.SetWriteDeadline(d)
	}
	return nil
}

func (t *transport) Close() error {
	if t.Conn != nil {
		return t.Conn.Close()
	}
	return nil
}

// flush sends as many bytes as the socket accepts.
func (t *transport) flush() error {
	sent := 0
	for sent < len(t.out) {
		n, err := unix.Write(t.fd, t.out[sent:])
		if n > 0 {
			sent += n
			continue
		}
		if err == unix.EINTR {
			continue
		}
		if err == unix.EAGAIN {
			break
		}
		return os.NewSyscallError("write", err)
	}
	switch {
	case sent == len(t.out):
		t.out = t.out[:0]
		if cap(t.out) > 4<<20 {
			t.out = nil
		}
	case sent > 0:
		t.out = t.out[:copy(t.out, t.out[sent:])]
	}
	if len(t.out) > hardBacklog {
		return ErrBacklog
	}
	return nil
}

// Link is the authenticated connection between the data paths on the two hosts (class "net"). It
// carries mirrored input, descriptors, announcements, watermarks and checkpoint marks, all in one
// order.
//
// Handshake creates a Link, which then belongs to one Proxy. Only that proxy's thread may use it,
// except for HangUp.
type Link struct {
	Peer string // the name in the peer's certificate

	// t is the socket below tls.
	t *transport
	// direct replaces t and tls in a simulation, and is nil otherwise.
	direct *directLink
	// tls encrypts the messages.
	tls *tls.Conn
	// in holds the received plaintext.
	in []byte
	// inOff is the start of the first unread message in in. Always inOff <= len(in).
	inOff int
	// plain holds the messages that are written but not yet encrypted.
	plain []byte
	// urgent is set if a message in plain must not be delayed.
	urgent bool
	// since is when flush first delayed the messages in plain, or 0 if it has not.
	since int64

	// offersOmit is set on the primary's side if the peer has sent offersOmit, and mayOmit on the
	// secondary's side once msgOmitAllowed has come.
	offersOmit, mayOmit bool
	// envelopes has the same content on both sides.
	envelopes envelopeCache

	// bytesIn counts the plaintext received.
	bytesIn uint64
	// bytesOut counts the plaintext sent.
	bytesOut uint64

	// ending keeps close from closing the socket while HangUp uses it.
	ending sync.Mutex
}

// Hello is the dialling side's request for a link. It names the VM and the session, which is one
// period of protection.
type Hello struct {
	VM      string // name of the VM, at most 255 bytes
	Session uint64 // number of the session; both hosts know it from the ctl connection
}

const (
	helloMagic   = "colod-net"
	wireVersion  = 2
	helloReplyOK = 0
	// offersAddresses, in the text of a positive reply, shows that the server accepts msgAddress.
	// Every server does, but a peer may send no address without this text.
	offersAddresses = "addresses-1"
	// offersOmit there shows that the server accepts msgOmitAllowed. A space separates the offers.
	offersOmit = "same-envelope-1"
	offers     = offersAddresses + " " + offersOmit
)

// Handshake turns raw into a Link. raw is a TCP connection on which only the class preamble was
// sent. conf must require TLS 1.3 and verify the peer. The dialling side sends hello. The server
// passes the hello that it receives to check, and sends an error of check to the peer. Handshake
// takes ownership of raw, and closes it on error.
func Handshake(ctx context.Context, raw net.Conn, conf *tls.Config, server bool, hello Hello, check func(Hello) error) (*Link, error) {
	l, err := runHandshake(ctx, raw, conf, server, hello, check)
	if err != nil {
		raw.Close()
		return nil, fmt.Errorf("net link with %s: %w", raw.RemoteAddr(), err)
	}
	return l, nil
}

func runHandshake(ctx context.Context, raw net.Conn, conf *tls.Config, server bool, hello Hello, check func(Hello) error) (*Link, error) {
	tcp, ok := raw.(*net.TCPConn)
	if !ok {
		return nil, fmt.Errorf("not a TCP connection but %T", raw)
	}
	stop := context.AfterFunc(ctx, func() { tcp.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	if err := tcp.SetNoDelay(true); err != nil {
		return nil, err
	}

	conf = conf.Clone()
	// Each flush is one write, so full-size records are the cheapest.
	conf.DynamicRecordSizingDisabled = true
	conf.SessionTicketsDisabled = true
	t := &transport{Conn: tcp}
	l := &Link{t: t}
	if server {
		l.tls = tls.Server(t, conf)
	} else {
		l.tls = tls.Client(t, conf)
	}
	if err := l.tls.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	if certs := l.tls.ConnectionState().PeerCertificates; len(certs) > 0 && len(certs[0].DNSNames) > 0 {
		l.Peer = certs[0].DNSNames[0]
	}

	if server {
		h, err := readHello(l.tls)
		if err == nil {
			err = check(h)
		}
		if rerr := writeHelloReply(l.tls, err); err == nil {
			err = rerr
		}
		if err != nil {
			return nil, err
		}
	} else {
		if err := writeHello(l.tls, hello); err != nil {
			return nil, err
		}
		text, err := readHelloReply(l.tls)
		if err != nil {
			return nil, err
		}
		l.offersOmit = slices.Contains(strings.Fields(text), offersOmit)
	}
	if !stop() {
		return nil, ctx.Err()
	}
	if err := tcp.SetDeadline(time.Time{}); err != nil {
		return nil, err
	}

	// Duplicate the socket and close the original, to take it out of the runtime's poller.
	sc, err := tcp.SyscallConn()
	if err != nil {
		return nil, err
	}
	fd := -1
	var dupErr error
	if err := sc.Control(func(f uintptr) { fd, dupErr = unix.FcntlInt(f, unix.F_DUPFD_CLOEXEC, 0) }); err != nil {
		return nil, err
	}
	if dupErr != nil {
		return nil, os.NewSyscallError("fcntl", dupErr)
	}
	if err := unix.SetNonblock(fd, true); err != nil {
		unix.Close(fd)
		return nil, os.NewSyscallError("fcntl", err)
	}
	tcp.Close()
	t.fd, t.Conn = fd, nil
	return l, nil
}

func writeHello(w io.Writer, h Hello) error {
	if len(h.VM) == 0 || len(h.VM) > 255 {
		return fmt.Errorf("VM name of %d bytes: 1 to 255 are allowed", len(h.VM))
	}
	b := append([]byte(helloMagic), wireVersion)
	b = binary.BigEndian.AppendUint64(b, h.Session)
	b = append(b, byte(len(h.VM)))
	b = append(b, h.VM...)
	_, err := w.Write(b)
	return err
}

func readHello(r io.Reader) (Hello, error) {
	var b [len(helloMagic) + 1 + 8 + 1]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return Hello{}, fmt.Errorf("read hello: %w", err)
	}
	if string(b[:len(helloMagic)]) != helloMagic {
		return Hello{}, fmt.Errorf("the other side does not use colod's protocol: it sent %q", b[:len(helloMagic)])
	}
	if v := b[len(helloMagic)]; v != wireVersion {
		return Hello{}, fmt.Errorf("the other host uses version %d of the protocol, and this host version %d: run the same colod on both", v, wireVersion)
	}
	h := Hello{Session: binary.BigEndian.Uint64(b[len(helloMagic)+1:])}
	name := make([]byte, b[len(b)-1])
	if _, err := io.ReadFull(r, name); err != nil {
		return Hello{}, fmt.Errorf("read hello: %w", err)
	}
	h.VM = string(name)
	return h, nil
}

func writeHelloReply(w io.Writer, refusal error) error {
	b := append([]byte{helloReplyOK, byte(len(offers))}, offers...)
	if refusal != nil {
		s := refusal.Error()
		if len(s) > 255 {
			s = s[:255]
		}
		b = append([]byte{1, byte(len(s))}, s...)
	}
	_, err := w.Write(b)
	return err
}

// readHelloReply returns the peer's offers, or an error if the peer has refused the link.
func readHelloReply(r io.Reader) (string, error) {
	var b [2]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return "", fmt.Errorf("read reply to hello: %w", err)
	}
	text := make([]byte, b[1])
	if _, err := io.ReadFull(r, text); err != nil {
		return "", fmt.Errorf("read reply to hello: %w", err)
	}
	if b[0] != helloReplyOK {
		return "", fmt.Errorf("peer refused: %s", text)
	}
	return string(text), nil
}

// close ends the link at once.
func (l *Link) close() {
	if l.direct != nil {
		l.direct.closed()
		return
	}
	l.ending.Lock()
	defer l.ending.Unlock()
	if l.t.fd >= 0 {
		unix.Close(l.t.fd)
		l.t.fd = -1
	}
}

// HangUp breaks the link's connection, so that the Proxy that owns the link sees it fail. It does
// not block, and any goroutine may call it.
func (l *Link) HangUp() {
	l.ending.Lock()
	defer l.ending.Unlock()
	if l.t.fd >= 0 {
		// An error means that the connection is already broken.
		_ = unix.Shutdown(l.t.fd, unix.SHUT_RDWR)
	}
}

// Close ends a link that was not given to a Proxy.
func (l *Link) Close() error { l.close(); return nil }

// countUnsent returns the number of bytes that wait to be sent.
func (l *Link) countUnsent() int { return len(l.plain) + len(l.t.out) }

// hasUnflushed reports whether any message is written but not yet encrypted.
func (l *Link) hasUnflushed() bool { return len(l.plain) > 0 }

// needsWrite reports whether the socket should be polled for writing.
func (l *Link) needsWrite() bool { return len(l.t.out) > 0 }

// A message that no client waits for is delayed up to maxLater (ns), so that it can share a TLS
// record with others. A record of its own would cost both hosts a system call, and would wake the
// peer while the next response is in flight. The shortest timer that depends on such messages is
// the input log's, of 300 ms (proxy/inputlog). maxLaterBytes bounds the delayed messages.
const (
	maxLater      = int64(20e6)
	maxLaterBytes = 4 << 10
)

// mayDelay reports whether all written messages may still wait. It starts the delay's timer.
func (l *Link) mayDelay(now int64) bool {
	if l.urgent || len(l.plain) >= maxLaterBytes {
		return false
	}
	l.since = cmp.Or(l.since, now)
	return now-l.since < maxLater
}

// findDeadline returns when flush must send the delayed messages, or 0 if there are none.
func (l *Link) findDeadline() int64 {
	if l.since == 0 {
		return 0
	}
	return l.since + maxLater
}

// flush encrypts the written messages, unless they may wait, and sends as many bytes as the socket
// accepts.
func (l *Link) flush(now int64) error {
	wait := len(l.plain) > 0 && l.mayDelay(now)
	if !wait {
		l.urgent, l.since = false, 0
	}
	if l.direct != nil {
		if wait {
			return nil
		}
		return l.flushDirect()
	}
	if len(l.plain) > 0 && !wait {
		l.bytesOut += uint64(len(l.plain))
		if _, err := l.tls.Write(l.plain); err != nil {
			return fmt.Errorf("write to the net link: %w", err)
		}
		l.plain = l.plain[:0]
	}
	if err := l.t.flush(); err != nil {
		return fmt.Errorf("write to the net link: %w", err)
	}
	return nil
}

// fillBuffer reads the available plaintext. It reports whether more may be waiting, in the socket
// or in the TLS layer, where poll cannot see it.
func (l *Link) fillBuffer() (more bool, err error) {
	if l.direct != nil {
		return l.fillDirect()
	}
	l.t.drained = false
	for {
		if l.inOff > 0 {
			l.in = l.in[:copy(l.in, l.in[l.inOff:])]
			l.inOff = 0
		}
		if cap(l.in)-len(l.in) < linkReadChunk {
			l.in = append(make([]byte, 0, 2*cap(l.in)+linkReadChunk), l.in...)
		}
		n, err := l.tls.Read(l.in[len(l.in):cap(l.in)])
		l.in = l.in[:len(l.in)+n]
		l.bytesIn += uint64(n)
		if err != nil {
			if _, ok := errors.AsType[errWouldBlock](err); ok {
				return false, nil
			}
			return false, fmt.Errorf("read from the net link: %w", err)
		}
		if len(l.in) >= 4*maxMessage {
			return true, nil // enough for one turn
		}
	}
}

// nextMessage returns the next complete message without its length, or nil. The result is valid
// until the next fillBuffer.
func (l *Link) nextMessage() ([]byte, error) {
	b := l.in[l.inOff:]
	if len(b) < 4 {
		return nil, nil
	}
	n := int(binary.BigEndian.Uint32(b))
	if n < 1 || n > maxMessage {
		return nil, fmt.Errorf("net link: message of %d bytes: 1 to %d are allowed", n, maxMessage)
	}
	if len(b) < 4+n {
		return nil, nil
	}
	l.inOff += 4 + n
	return b[4 : 4+n], nil
}

// beginMessage starts a message and returns its offset, which endMessage needs.
func (l *Link) beginMessage(kind byte) int {
	at := len(l.plain)
	l.plain = append(l.plain, 0, 0, 0, 0, kind)
	return at
}

// endMessage completes the message at the given offset. The next flush sends it.
func (l *Link) endMessage(at int) {
	l.urgent = true
	l.endDelayableMessage(at)
}

// endDelayableMessage is endMessage for a message that may wait; see maxLater.
func (l *Link) endDelayableMessage(at int) {
	binary.BigEndian.PutUint32(l.plain[at:], uint32(len(l.plain)-at-4))
}
