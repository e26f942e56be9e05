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

// ConsoleProtocol is the protocol to which an HTTP connection is upgraded (RFC 9110, 7.8) to carry
// the bytes of a VM's serial console, in both directions.
const ConsoleProtocol = "colod-console"

// Headers of the answer that opens a console.
const (
	HeaderConsolePlace  = "Colod-Console-Place"  // the ConsolePlace of the first byte
	HeaderConsoleRecent = "Colod-Console-Recent" // how many bytes are earlier output
)

// ConsolePlace is a position in the output of a VM's serial console.
type ConsolePlace struct {
	Node string // the host
	PID  int    // of QEMU on that host
	At   int64  // offset in bytes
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

// ErrNotNow says that a VM's primary cannot be reached at present, as during a takeover. The caller
// should retry.
var ErrNotNow = errors.New("not now")

// ErrShutDown says that the VM was shut down on purpose.
var ErrShutDown = errors.New("the VM is shut down")

// Console is an open serial console.
type Console struct {
	io.ReadWriteCloser
	Recent int64 // how many of the first bytes were printed before the console was opened

	place ConsolePlace
}

// Node returns the host on which the VM's primary runs.
func (c *Console) Node() string { return c.place.Node }

// Read reads what the VM prints.
func (c *Console) Read(b []byte) (int, error) {
	n, err := c.ReadWriteCloser.Read(b)
	c.place.At += int64(n)
	return n, err
}

// Place returns the position of the next byte. It must not be called concurrently with Read.
func (c *Console) Place() ConsolePlace { return c.place }

// Console opens a VM's serial console, wherever its primary runs. The output begins with at most
// recent bytes of earlier output. If after is not zero, the output continues at that position
// instead: after a takeover, with what was printed since. The error is [ErrNotNow] if there is no
// primary at present.
func (c *Client) Console(ctx context.Context, vm string, recent int, after ConsolePlace) (*Console, error) {
	q := url.Values{}
	if recent > 0 {
		q.Set("recent", strconv.Itoa(recent))
	}
	if after.Node != "" {
		q.Set("after", after.String())
	}
	conn, h, err := c.upgrade(ctx, "/v1/pairs/"+url.PathEscape(vm)+"/console?"+q.Encode(), ConsoleProtocol)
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

// ScreenProtocol is the protocol to which an HTTP connection is upgraded to carry a VM's screen and
// keyboard. It is VNC's protocol (RFC 6143).
const ScreenProtocol = "colod-screen"

// Screen connects to a VM's screen and keyboard, wherever its primary runs. The error is
// [ErrNotNow] if there is no primary at present.
func (c *Client) Screen(ctx context.Context, vm string) (io.ReadWriteCloser, error) {
	conn, _, err := c.upgrade(ctx, "/v1/pairs/"+url.PathEscape(vm)+"/screen", ScreenProtocol)
	return conn, err
}

// ConsoleLog writes the stored output of the VM's console to w.
func (c *Client) ConsoleLog(ctx context.Context, vm string, w io.Writer) error {
	resp, err := c.Open(ctx, http.MethodGet, "/v1/pairs/"+url.PathEscape(vm)+"/console", nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(w, resp.Body); err != nil {
		return fmt.Errorf("read the console's log: %w", err)
	}
	return nil
}

// upgrade sends a request whose connection carries another protocol afterwards. The end of ctx
// cancels the request, but does not close the upgraded connection.
func (c *Client) upgrade(ctx context.Context, path, protocol string) (io.ReadWriteCloser, http.Header, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://colod"+path, nil)
	if err != nil {
		return nil, nil, err
	}
	r.Header.Set("Connection", "Upgrade")
	r.Header.Set("Upgrade", protocol)
	resp, err := c.http.Do(r)
	if err != nil {
		return nil, nil, c.unreachable(r, err)
	}
	if conn, ok := resp.Body.(io.ReadWriteCloser); ok && resp.StatusCode == http.StatusSwitchingProtocols {
		return conn, resp.Header, nil
	}
	defer resp.Body.Close()
	return nil, nil, &marked{refusal(resp), map[int]error{http.StatusServiceUnavailable: ErrNotNow, http.StatusGone: ErrShutDown}[resp.StatusCode]}
}

// marked is an error of the daemon that keeps its text, and that errors.Is also matches with as.
type marked struct {
	error
	as error // may be nil
}

func (m *marked) Is(target error) bool { return m.as != nil && target == m.as }
