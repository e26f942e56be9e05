package load

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// This file has the clients of the data path's benchmark: bulk transfers, single requests and HTTP.
// Their servers are in server.go.

// Outcome is what a client has measured. Latencies are in microseconds, from the request to the
// whole reply.
type Outcome struct {
	Ops     int     `json:"ops"`
	Bytes   int64   `json:"bytes"` // of replies, or sent by an upload
	Seconds float64 `json:"seconds"`
	P50     float64 `json:"p50_us"`
	P99     float64 `json:"p99_us"`
	CPU     float64 `json:"cpu_s"` // of the client
}

// Kind is a load.
type Kind struct {
	Name, About string
	Conns       int
	Bulk        bool // throughput matters, not the rate of operations
	run         func(*client) error
	Line        int // Mbit/s that the client's line carries; 0: what its devices can
}

// Kinds are all loads.
var Kinds = []Kind{
	{"down", "bulk download, 1 connection", 1, true, (*client).down, 0},
	{"up", "bulk upload, 1 connection", 1, true, (*client).up, 0},
	{"down-1g", "bulk download, 1 connection, a line of 1 Gbit/s", 1, true, (*client).down, 1000},
	{"tcp-rr", "TCP request and response of 1 byte, 1 connection", 1, false, (*client).rr, 0},
	{"tcp-rr-16", "TCP request and response of 1 byte, 16 connections", 16, false, (*client).rr, 0},
	{"http", "HTTP, 10 KiB replies, 16 connections kept", 16, false, (*client).http, 0},
}

// Single says whether one request at a time is under way, and its time is that of the path.
func (k Kind) Single() bool { return !k.Bulk && k.Conns == 1 }

// Find finds a load by its name.
func Find(name string) (Kind, bool) {
	i := slices.IndexFunc(Kinds, func(k Kind) bool { return k.Name == name })
	if i < 0 {
		return Kind{}, false
	}
	return Kinds[i], true
}

type client struct {
	ip    string
	each  time.Duration
	start time.Time

	mu  sync.Mutex
	all []time.Duration
	out Outcome
}

// Run puts the load k on the servers at ip for the time each.
func Run(k Kind, ip string, each time.Duration) (Outcome, error) {
	c := &client{ip: ip, each: each, start: time.Now()}
	errs := make(chan error, k.Conns)
	for range k.Conns {
		go func() { errs <- k.run(c) }()
	}
	var err error
	for range k.Conns {
		err = errors.Join(err, <-errs)
	}
	c.out.Seconds = time.Since(c.start).Seconds()
	if n := len(c.all); n > 0 {
		slices.Sort(c.all)
		us := func(d time.Duration) float64 { return float64(d) / 1e3 }
		c.out.Ops, c.out.P50, c.out.P99 = n, us(c.all[n/2]), us(c.all[n*99/100])
	}
	var ru unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &ru) == nil {
		c.out.CPU = time.Duration(ru.Utime.Nano() + ru.Stime.Nano()).Seconds()
	}
	return c.out, err
}

func (c *client) over() bool { return time.Since(c.start) >= c.each }

func (c *client) dial(port int) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: c.each + 10*time.Second, Control: control}).Dial("tcp", net.JoinHostPort(c.ip, strconv.Itoa(port)))
	if err == nil {
		conn.SetDeadline(time.Now().Add(c.each + 15*time.Second))
	}
	return conn, err
}

// done adds what one connection has measured.
func (c *client) done(all []time.Duration, bytes int64) {
	c.mu.Lock()
	c.all = append(c.all, all...)
	c.out.Bytes += bytes
	c.mu.Unlock()
}

func (c *client) down() error {
	conn, err := c.dial(portDown)
	if err != nil {
		return err
	}
	defer conn.Close()
	const part = 8 << 20
	req := binary.BigEndian.AppendUint64(nil, part)
	buf := make([]byte, 1<<18)
	// Two parts are asked for in advance, so that the stream never stops.
	if _, err := conn.Write(append(slices.Clone(req), req...)); err != nil {
		return err
	}
	var n int64
	for asked := int64(2 * part); n < asked; {
		k, err := conn.Read(buf)
		if err != nil {
			return fmt.Errorf("download after %d bytes: %w", n, err)
		}
		if before := n / part; (n+int64(k))/part > before && !c.over() {
			asked += part
			if _, err := conn.Write(req); err != nil {
				return err
			}
		}
		n += int64(k)
	}
	c.done(nil, n)
	return nil
}

func (c *client) up() error {
	conn, err := c.dial(portUp)
	if err != nil {
		return err
	}
	defer conn.Close()
	var n int64
	for !c.over() {
		k, err := conn.Write(bulk)
		n += int64(k)
		if err != nil {
			return fmt.Errorf("upload after %d bytes: %w", n, err)
		}
	}
	conn.(*net.TCPConn).CloseWrite()
	var reply [8]byte
	if _, err := io.ReadFull(conn, reply[:]); err != nil {
		return fmt.Errorf("upload of %d bytes: %w", n, err)
	}
	if got := int64(binary.BigEndian.Uint64(reply[:])); got != n {
		return fmt.Errorf("upload of %d bytes: %d arrived", n, got)
	}
	c.done(nil, n)
	return nil
}

func (c *client) rr() error {
	conn, err := c.dial(portEcho)
	if err != nil {
		return err
	}
	f, fd, err := blocking(conn.(syscall.Conn))
	if err != nil {
		return err
	}
	defer f.Close()
	conn.Close()
	if err := timeout(fd, c.each+10*time.Second); err != nil {
		return err
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	all := make([]time.Duration, 0, 1<<16)
	for b := []byte{1}; !c.over(); b[0]++ {
		start, want := time.Now(), b[0]
		if err := writeAll(fd, b); err != nil {
			return err
		}
		if n, err := read(fd, b); n != 1 || b[0] != want {
			return fmt.Errorf("echo %d: %d bytes, %v", len(all), n, err)
		}
		all = append(all, time.Since(start))
	}
	c.done(all, int64(len(all)))
	return nil
}

// read is read(2), gone on with after a signal of the Go runtime's.
func read(fd int, b []byte) (int, error) {
	for {
		n, err := unix.Read(fd, b)
		if err != unix.EINTR {
			return n, err
		}
	}
}

func timeout(fd int, d time.Duration) error {
	tv := unix.NsecToTimeval(int64(d))
	return unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &tv)
}

// http asks for the same page over one connection, one request at a time.
func (c *client) http() error {
	conn, err := c.dial(portHTTP)
	if err != nil {
		return err
	}
	defer conn.Close()
	replies := bufio.NewReaderSize(conn, 1<<16)
	var all []time.Duration
	for !c.over() {
		start := time.Now()
		if n, err := fetchPage(conn, replies); err != nil || n != httpReply {
			return fmt.Errorf("HTTP reply %d of %d bytes: %w", len(all), n, err)
		}
		all = append(all, time.Since(start))
	}
	c.done(all, int64(len(all))*httpReply)
	return nil
}

// fetchPage reads a whole reply and returns its length.
func fetchPage(conn net.Conn, replies *bufio.Reader) (int64, error) {
	if _, err := io.WriteString(conn, "GET / HTTP/1.1\r\nHost: guest\r\n\r\n"); err != nil {
		return 0, err
	}
	resp, err := http.ReadResponse(replies, nil)
	if err != nil {
		return 0, err
	}
	n, err := io.Copy(io.Discard, resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("status %s", resp.Status)
	}
	return n, err
}
