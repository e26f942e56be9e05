package transfer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/guest"
	"colod/deploy/lab/workload/image"
)

// This file opens the TCP connection of a Transfer, and reads the kernel's counters. The connection
// joins the lab's client either with the VM or with the host inside, which is a machine without
// colod that the VM routes to.

func (t *Transfer) connectToVM(ctx context.Context, l *lab.Lab) (err error) {
	vm := net.JoinHostPort(t.choose(image.IPv4, image.IPv6), strconv.Itoa(guest.PortHTTP))
	t.outer, err = dial(ctx, l, lab.Client, t.choose(lab.ClientIPv4, lab.ClientIPv6), vm)
	return err
}

// connectThrough connects the host inside to the client, which must see the right source address.
func (t *Transfer) connectThrough(ctx context.Context, l *lab.Lab) error {
	var listener net.Listener
	err := l.In(lab.Client, func() (err error) {
		config := net.ListenConfig{Control: tuneSocket, KeepAlive: -1}
		config.SetMultipathTCP(false)
		listener, err = config.Listen(ctx, "tcp", net.JoinHostPort(t.choose(lab.ClientIPv4, lab.ClientIPv6), "0"))
		return err
	})
	if err != nil {
		return err
	}
	defer listener.Close()
	from := t.choose(image.RoutedIPv4, image.RoutedIPv6)
	seenAs := from
	if t.Kind == NAT {
		from, seenAs = t.choose(image.MaskedIPv4, image.MaskedIPv6), t.choose(image.IPv4, image.IPv6)
	}
	if t.inner, err = dial(ctx, l, lab.Inside, from, listener.Addr().String()); err != nil {
		return err
	}
	listener.(*net.TCPListener).SetDeadline(time.Now().Add(patience))
	if t.outer, err = listener.(*net.TCPListener).AcceptTCP(); err != nil {
		return err
	}
	if got := t.outer.RemoteAddr().(*net.TCPAddr).IP.String(); got != seenAs {
		return fmt.Errorf("the client sees the address %s, want %s", got, seenAs)
	}
	return nil
}

func dial(ctx context.Context, l *lab.Lab, host, from, to string) (conn *net.TCPConn, err error) {
	err = l.In(host, func() error {
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}, Control: tuneSocket, KeepAlive: -1, Timeout: patience}
		c, err := d.DialContext(ctx, "tcp", to)
		conn, _ = c.(*net.TCPConn)
		return err
	})
	return conn, err
}

// tuneSocket chooses CUBIC, which the VM uses too, because a machine's default may ignore losses.
// It also keeps little unsent data in the socket, so that a stream ends soon after Finish.
func tuneSocket(_, _ string, c syscall.RawConn) error {
	return controlSocket(c, func(fd int) error {
		return errors.Join(
			unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "cubic"),
			unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, 64<<10))
	})
}

func controlSocket(c syscall.RawConn, f func(fd int) error) (err error) {
	if closed := c.Control(func(fd uintptr) { err = f(int(fd)) }); closed != nil {
		return closed
	}
	return err
}

func countAcknowledged(c *net.TCPConn) (n int64, err error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, err
	}
	err = controlSocket(raw, func(fd int) error {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil {
			n = int64(info.Bytes_acked)
		}
		return err
	})
	return n, err
}

// CountTimeouts returns how often a retransmission timer has expired on the client, which is the
// sender of all kinds but Download.
func CountTimeouts(l *lab.Lab) (int, error) {
	var text []byte
	if err := l.In(lab.Client, func() (err error) {
		text, err = os.ReadFile("/proc/thread-self/net/netstat")
		return err
	}); err != nil {
		return 0, fmt.Errorf("count the client's timeouts: %w", err)
	}
	// Each line of names is followed by a line of their values.
	lines := strings.Split(string(text), "\n")
	for i := 0; i+1 < len(lines); i += 2 {
		values := strings.Fields(lines[i+1])
		if at := slices.Index(strings.Fields(lines[i]), "TCPTimeouts"); at >= 0 && at < len(values) {
			return strconv.Atoi(values[at])
		}
	}
	return 0, errors.New("count the client's timeouts: /proc/net/netstat has no TCPTimeouts")
}
