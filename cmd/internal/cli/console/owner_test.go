package console

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/client"
	"colod/internal/test/must"
)

// TestOnlyTheCallerSeesTheScreen: the kernel names the viewer's user, and a viewer that has hung up
// does not pass for root.
func TestOnlyTheCallerSeesTheScreen(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must.OK(t, err)
	defer ln.Close()
	viewer, err := net.Dial("tcp", ln.Addr().String())
	must.OK(t, err)
	defer viewer.Close()
	conn, err := ln.Accept()
	must.OK(t, err)
	defer conn.Close()

	own := uint32(os.Geteuid())
	must.OK(t, checkViewer(conn, []uint32{own + 1, own}))
	if err := checkViewer(conn, []uint32{own + 1}); err == nil || !strings.Contains(err.Error(), "only the user who runs") {
		t.Errorf("another user's viewer: %v", err)
	}
	must.OK(t, viewer.Close())
	if checkViewer(conn, []uint32{0, own}) == nil {
		t.Error("a viewer that has hung up is admitted")
	}
}

// foreignListener accepts connections that no socket of this host has made.
type foreignListener struct{ net.Listener }

type foreignConn struct{ net.Conn }

func (l foreignListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return foreignConn{conn}, err
}

func (foreignConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} }

// TestRefusedViewerIsClosed: the command says so, and does not ask the daemon for the screen.
func TestRefusedViewerIsClosed(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must.OK(t, err)
	var messages strings.Builder
	g := VM{Daemon: client.Socket(filepath.Join(t.TempDir(), "absent")), Name: "g", Err: &messages}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- g.ServeScreen(ctx, foreignListener{ln}, nil) }()
	viewer, err := net.Dial("tcp", ln.Addr().String())
	must.OK(t, err)
	defer viewer.Close()
	must.OK(t, viewer.SetDeadline(time.Now().Add(time.Minute)))
	got, err := io.ReadAll(viewer)
	cancel()
	must.OK(t, <-ended)
	if len(got) > 0 || err != nil || !strings.Contains(messages.String(), "a viewer was refused") {
		t.Errorf("the viewer reads %q, %v; the command prints %q", got, err, messages.String())
	}
}
