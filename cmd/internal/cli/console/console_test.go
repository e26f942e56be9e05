package console

import (
	"context"
	"io"
	"net"
	"path/filepath"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/internal/test/must"
)

// TestLeaveWhileReconnecting: Ctrl-] ends a session whose daemon hangs.
func TestLeaveWhileReconnecting(t *testing.T) {
	defer func(was time.Duration) { client.AnswerTimeout = was }(client.AnswerTimeout)
	client.AnswerTimeout = time.Hour
	socket := filepath.Join(t.TempDir(), "s")
	ln, err := net.Listen("unix", socket)
	must.OK(t, err)
	defer ln.Close()
	s := session{VM: &VM{Daemon: client.Socket(socket), Name: "g", Out: io.Discard, Err: io.Discard}, tty: true, left: make(chan struct{})}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	go func() {
		if conn, err := ln.Accept(); err == nil {
			defer conn.Close()
			close(s.left)
			<-ctx.Done()
		}
	}()
	if conn, err := s.reconnect(ctx, api.ConsolePlace{}); conn != nil || err != nil || ctx.Err() != nil {
		t.Errorf("the session continues: %v, %v", err, ctx.Err())
	}
}
