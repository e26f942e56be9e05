package nbd

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"colod/internal/test/must"
)

// serveDraining serves a sink like a QEMU that gets its first client during a drain: its monitor
// answers only when that client has left. writes counts what arrives over later connections.
func serveDraining(t *testing.T) (sock string, writes *atomic.Int32) {
	sock, writes = filepath.Join(t.TempDir(), "s"), new(atomic.Int32)
	l, err := net.Listen("unix", sock)
	must.OK(t, err)
	var servers sync.WaitGroup
	t.Cleanup(func() { l.Close(); servers.Wait() })
	drained := make(chan struct{})
	t.Cleanup(Guard(os.Getpid(), func(ctx context.Context) error {
		select {
		case <-drained:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}))
	servers.Go(func() {
		for isFirst := true; ; isFirst = false {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			sink := Sink{Size: 1 << 20, Written: func(Range) error { writes.Add(1); return nil }}
			if isFirst {
				sink.Written = func(Range) error { return errors.New("the VM stands still") }
			}
			servers.Go(func() {
				defer conn.Close()
				_ = ServeSink(conn, func(string) (Sink, bool) { return sink, true }) // it ends with its client
				if isFirst {
					close(drained)
				}
			})
		}
	})
	return sock, writes
}

// shakeAsSinkWants returns a client's handshake with one option that is refused, and a request.
func shakeAsSinkWants() []byte {
	said := []byte{0, 0, 0, flagFixed | flagNoZeros}
	said = append(said, "IHAVEOPT\x00\x00\x00\x08\x00\x00\x00\x00"...)
	said = append(said, "IHAVEOPT\x00\x00\x00\x07\x00\x00\x00\x07\x00\x00\x00\x01d\x00\x00"...)
	return new(Client).appendRequest(said, cmdZero, 0, 512)
}

func TestConnectionInADrainIsMadeAgain(t *testing.T) {
	sock, writes := serveDraining(t)
	said := shakeAsSinkWants()
	handshake, request := said[:len(said)-requestLen], said[len(said)-requestLen:]
	conn, err := Connect(t.Context(), sock, func(conn net.Conn, _ bool) error {
		return passHandshake(bytes.NewReader(handshake), io.Discard, conn)
	})
	must.OK(t, err)
	defer conn.Close()
	_, err = conn.Write(request)
	must.OK(t, err)
	_, err = io.ReadFull(conn, make([]byte, 16))
	if must.OK(t, err); writes.Load() != 1 {
		t.Error("the request went over the connection that holds the drain up")
	}
}

// TestHandshakeIsRepeatedForAClient: it gets each answer once, and none of its requests is
// consumed.
func TestHandshakeIsRepeatedForAClient(t *testing.T) {
	sock, writes := serveDraining(t)
	said, heard := bytes.NewReader(shakeAsSinkWants()), new(bytes.Buffer)
	conn, err := ConnectFor(t.Context(), sock, struct {
		io.Reader
		io.Writer
	}{said, heard})
	must.OK(t, err)
	defer conn.Close()
	if want := greetingLen + 3*replyLen + 12; heard.Len() != want || said.Len() != requestLen {
		t.Fatalf("the client has got %d bytes, want %d; %d of its bytes are left", heard.Len(), want, said.Len())
	}
	_, err = io.Copy(conn, said)
	must.OK(t, err)
	_, err = io.ReadFull(conn, make([]byte, 16))
	if must.OK(t, err); writes.Load() != 1 {
		t.Error("the request went over the connection that holds the drain up")
	}
}

func TestConnectFailsWithTheMonitor(t *testing.T) {
	sock, _ := serveDraining(t)
	gone := errors.New("the monitor is closed")
	defer Guard(os.Getpid(), func(context.Context) error { return gone })()
	if _, err := Connect(t.Context(), sock, func(net.Conn, bool) error { return nil }); !errors.Is(err, gone) {
		t.Error(err)
	}
}

// FuzzPassHandshake: each side gets a beginning of what the other one has sent, and nothing else.
func FuzzPassHandshake(f *testing.F) {
	f.Add(shakeAsSinkWants(), greeting())
	f.Add([]byte("\x00\x00\x00\x01IHAVEOPT\x00\x00\x00\x01\x00\x00\x00\x01d"), make([]byte, 200))
	f.Fuzz(func(t *testing.T, client, server []byte) {
		var toClient, toServer bytes.Buffer
		_ = passHandshake(bytes.NewReader(client), &toClient, struct {
			io.Reader
			io.Writer
		}{bytes.NewReader(server), &toServer})
		if !bytes.HasPrefix(client, toServer.Bytes()) || !bytes.HasPrefix(server, toClient.Bytes()) {
			t.Errorf("the server got %x, and the client %x", toServer.Bytes(), toClient.Bytes())
		}
	})
}
