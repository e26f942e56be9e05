package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// ConsoleProtocol is what a connection is upgraded to (RFC 9110, 7.8) that carries a guest's serial console: its bytes, both
// ways.
const ConsoleProtocol = "colod-console"

// Headers of the answer that opens a console.
const (
	HeaderConsolePlace  = "Colod-Console-Place"  // of the first byte that follows
	HeaderConsoleRecent = "Colod-Console-Recent" // how many bytes follow that were printed before
)

// ConsolePlace is a place in what a guest printed.
type ConsolePlace struct {
	Node string
	PID  int // of the VM there
	At   int64
}

func (p ConsolePlace) String() string { return fmt.Sprintf("%s/%d/%d", p.Node, p.PID, p.At) }

// ParseConsolePlace reads what String writes.
func ParseConsolePlace(s string) (p ConsolePlace, err error) {
	f := strings.Split(s, "/")
	if len(f) == 3 {
		p.Node = f[0]
		if p.PID, err = strconv.Atoi(f[1]); err == nil {
			p.At, err = strconv.ParseInt(f[2], 10, 64)
		}
	}
	if len(f) != 3 || err != nil || p.Node == "" || p.PID < 0 || p.At < 0 {
		return ConsolePlace{}, fmt.Errorf("%q is not a place in a console: want NODE/PID/OFFSET", s)
	}
	return p, nil
}

// ErrNotNow says that a guest's primary cannot be reached at present, as during a takeover: ask again.
var ErrNotNow = errors.New("not now")

// ErrShutDown says that the guest was shut down on purpose.
var ErrShutDown = errors.New("the VM is shut down")

// Console is an open serial console.
type Console struct {
	io.ReadWriteCloser
	Recent int64 // how many of the first bytes were printed before

	place ConsolePlace
}

// Node is where the guest's primary runs.
func (c *Console) Node() string { return c.place.Node }

// Read reads what the guest prints.
func (c *Console) Read(b []byte) (int, error) {
	n, err := c.ReadWriteCloser.Read(b)
	c.place.At += int64(n)
	return n, err
}

// Place is that of the next byte. It must not be called beside Read.
func (c *Console) Place() ConsolePlace { return c.place }

// Console opens a guest's serial console wherever its primary runs. It begins with at most so many bytes of what was printed
// last, or, if after is not zero, goes on there: after a takeover, with what was printed since. [ErrNotNow] if there is no
// primary at present.
func (c *Client) Console(ctx context.Context, pair string, recent int, after ConsolePlace) (*Console, error) {
	q := url.Values{}
	if recent > 0 {
		q.Set("recent", strconv.Itoa(recent))
	}
	if after.Node != "" {
		q.Set("after", after.String())
	}
	conn, h, err := c.upgrade(ctx, "/v1/pairs/"+url.PathEscape(pair)+"/console?"+q.Encode(), ConsoleProtocol)
	if err != nil {
		return nil, err
	}
	con := &Console{ReadWriteCloser: conn}
	if con.place, err = ParseConsolePlace(h.Get(HeaderConsolePlace)); err == nil {
		con.Recent, err = strconv.ParseInt(h.Get(HeaderConsoleRecent), 10, 64)
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("read colod's answer: %w", err)
	}
	return con, nil
}

// ScreenProtocol is what a connection is upgraded to that carries a guest's screen and keyboard: VNC's protocol (RFC 6143).
const ScreenProtocol = "colod-screen"

// Screen connects with a guest's screen and keyboard wherever its primary runs. [ErrNotNow] if there is no primary at present.
func (c *Client) Screen(ctx context.Context, pair string) (io.ReadWriteCloser, error) {
	conn, _, err := c.upgrade(ctx, "/v1/pairs/"+url.PathEscape(pair)+"/screen", ScreenProtocol)
	return conn, err
}

// ConsoleLog writes to w what is kept of what the guest printed.
func (c *Client) ConsoleLog(ctx context.Context, pair string, w io.Writer) error {
	resp, err := c.Open(ctx, http.MethodGet, "/v1/pairs/"+url.PathEscape(pair)+"/console", nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(w, resp.Body); err != nil {
		return fmt.Errorf("read the console's log: %w", err)
	}
	return nil
}

// upgrade makes a request whose connection carries another protocol afterwards. The end of ctx ends the request only.
func (c *Client) upgrade(ctx context.Context, path, protocol string) (io.ReadWriteCloser, http.Header, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://colod"+path, nil)
	if err != nil {
		return nil, nil, err
	}
	r.Header.Set("Connection", "Upgrade")
	r.Header.Set("Upgrade", protocol)
	resp, err := c.http.Do(r)
	if err != nil {
		return nil, nil, c.unreachable(ctx, err)
	}
	if conn, ok := resp.Body.(io.ReadWriteCloser); ok && resp.StatusCode == http.StatusSwitchingProtocols {
		return conn, resp.Header, nil
	}
	defer resp.Body.Close()
	return nil, nil, &marked{refusal(resp), map[int]error{http.StatusServiceUnavailable: ErrNotNow, http.StatusGone: ErrShutDown}[resp.StatusCode]}
}

// marked is a sentence of the daemon that callers can tell from others.
type marked struct {
	error
	as error // may be nil
}

func (m *marked) Is(target error) bool { return m.as != nil && target == m.as }
