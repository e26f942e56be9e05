package e2e

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/image"
)

// serveTime answers on a UDP port of the client host as a time server does (RFC 5905), and counts
// the questions.
func serveTime(t *testing.T, l *lab.Lab, port int) *atomic.Int64 {
	t.Helper()
	var c net.PacketConn
	if err := l.In(lab.Client, func() (err error) {
		c, err = net.ListenPacket("udp4", fmt.Sprintf(":%d", port))
		return err
	}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	asked := new(atomic.Int64)
	go func() {
		buf := make([]byte, 512)
		for {
			n, from, err := c.ReadFrom(buf)
			if err != nil {
				return
			}
			if n < 48 {
				continue
			}
			asked.Add(1)
			answer := make([]byte, 48)
			copy(answer, []byte{4<<3 | 4, 1, 6, 0xec}) // a server with a clock of its own
			copy(answer[12:], "GPS")
			copy(answer[24:32], buf[40:48])
			now := time.Now()
			stamp := uint64(now.Unix()+2208988800)<<32 | uint64(now.Nanosecond())<<32/1e9
			for _, at := range []int{16, 32, 40} {
				binary.BigEndian.PutUint64(answer[at:], stamp)
			}
			_, _ = c.WriteTo(answer, from)
		}
	}()
	return asked
}

// TestTimeService: a VM's questions to a time server cost no checkpoints, although no copy asks
// as the other. The same datagrams to another port do.
func TestTimeService(t *testing.T) {
	sharing(t)
	l := protected(t)
	giveUpIfFailed(t, l)
	dialer := clientDialer{l: l}
	visitor := &http.Client{Transport: &http.Transport{DialContext: dialer.DialContext}, Timeout: time.Minute}
	defer visitor.CloseIdleConnections()
	ask := func(n, port int) (checkpoints uint64) {
		t.Helper()
		before := status(t, l).Checkpoints.Count
		resp, err := visitor.Get(fmt.Sprintf("http://%s/ask-time?n=%d&server=%s:%d", image.IPv4, n, lab.ClientIPv4, port))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if body, err := io.ReadAll(resp.Body); err != nil || string(body) != "asked\n" {
			t.Fatalf("%q, %v", body, err)
		}
		time.Sleep(1500 * time.Millisecond) // what only the secondary sends counts after a second
		return status(t, l).Checkpoints.Count - before
	}
	ask(0, 123) // opens the connection
	const n = 20
	asked, other := serveTime(t, l, 123), serveTime(t, l, 124)
	// A busy host needs some checkpoints anyway, and there one of them covers several questions.
	var with, compared uint64
	for round := 1; compared < with+10; round++ {
		if round > 6 {
			t.Fatalf("questions for the time cost %d checkpoints, and as many to another port %d", with, compared)
		}
		with += ask(n, 123)
		compared += ask(n, 124)
	}
	t.Logf("%d questions for the time: %d checkpoints; to another port: %d", asked.Load(), with, compared)
	if asked.Load() < n || other.Load() < n {
		t.Errorf("%d and %d questions have arrived, want at least %d", asked.Load(), other.Load(), n)
	}
}
