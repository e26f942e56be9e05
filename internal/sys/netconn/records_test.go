package netconn

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"io"
	mrand "math/rand/v2"
	"net"
	"testing"
	"time"

	"colod/internal/test/conntest"
	"colod/internal/test/must"
)

// tcpPair is a connection that does not wait for ever.
func tcpPair(t *testing.T) (a, b net.Conn) {
	t.Helper()
	a, b = conntest.Loopback(t)
	for _, c := range []net.Conn{a, b} {
		must.OK(t, c.SetDeadline(time.Now().Add(60*time.Second)))
	}
	return a, b
}

// secured is a TLS connection over two gathered ends.
func secured(t *testing.T) (client, server *tls.Conn) {
	t.Helper()
	conf := conntest.TLS(t)
	a, b := tcpPair(t)
	client, server = tls.Client(Gather(a), conf), tls.Server(Gather(b), conf)
	done := make(chan error, 1)
	go func() { done <- server.Handshake() }()
	must.OK(t, client.Handshake())
	must.OK(t, <-done)
	return client, server
}

// TestRecordsCarryAll: what goes through gathered writes and reads is the same, in pieces of all
// sizes.
func TestRecordsCarryAll(t *testing.T) {
	client, server := secured(t)
	w, r := Batch(client), Batch(server)
	if _, ok := Bottom(w).(*net.TCPConn); !ok {
		t.Fatal("the connection below is not found")
	}
	const total = 16 << 20
	sent := make(chan [32]byte, 1)
	go func() {
		h, src := sha256.New(), mrand.NewChaCha8([32]byte{1})
		buf := make([]byte, 1<<20)
		for left := total; left > 0; {
			n := min(left, 1+mrand.IntN(len(buf)))
			src.Read(buf[:n])
			h.Write(buf[:n])
			if _, err := w.Write(buf[:n]); err != nil {
				t.Error(err)
			}
			left -= n
		}
		sent <- [32]byte(h.Sum(nil))
	}()
	h, buf, several := sha256.New(), make([]byte, 256<<10), 0
	for got := 0; got < total; {
		n, err := r.Read(buf)
		must.OK(t, err)
		if n > recordSize {
			several++
		}
		h.Write(buf[:n])
		got += n
	}
	if want := <-sent; [32]byte(h.Sum(nil)) != want {
		t.Error("the bytes differ")
	}
	if several == 0 {
		t.Error("never was more than one record read at once")
	}
}

// TestRecordsDelayNothing: a small write arrives although nothing follows it.
func TestRecordsDelayNothing(t *testing.T) {
	a, b := secured(t)
	client, server := Batch(a), Batch(b)
	buf := make([]byte, 256<<10)
	for i := range 100 {
		msg := bytes.Repeat([]byte{byte(i)}, 1+i%7)
		if _, err := client.Write(msg); err != nil {
			t.Fatal(err)
		}
		if n, err := server.Read(buf); err != nil || !bytes.Equal(buf[:n], msg) {
			t.Fatalf("message %d: %x, %v", i, buf[:n], err)
		}
	}
	// The end of the stream is seen behind the data.
	must.OK(t, CloseWrite(client))
	if _, err := server.Read(buf); err != io.EOF {
		t.Errorf("after the end: %v", err)
	}
}

// TestBatchReportsAFailedSend: TLS sees no error in a batch, because the records only wait.
func TestBatchReportsAFailedSend(t *testing.T) {
	client, _ := secured(t)
	must.OK(t, Bottom(client).Close())
	if n, err := Batch(client).Write([]byte("lost")); n != 0 || !errors.Is(err, net.ErrClosed) {
		t.Errorf("wrote %d bytes to a closed connection: %v", n, err)
	}
}

// TestGatherLeavesOthers: what is not TCP is not changed.
func TestGatherLeavesOthers(t *testing.T) {
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	if Gather(a) != a || Batch(a) != a {
		t.Error("a pipe was taken for TCP")
	}
}
