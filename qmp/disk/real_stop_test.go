package disk

import (
	"io"
	"net"
	"path/filepath"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/qmp/nbd"
)

// TestRealStopDuringAHandshake: a comparison that is just connecting does not freeze a takeover.
func TestRealStopDuringAHandshake(t *testing.T) {
	a := newHost(t, "a", Raw)
	a.makeImages()
	a.launch(false)
	ctx, q, sock := testContext(t, 20*time.Second), a.qemu.Monitor(), filepath.Join(t.TempDir(), "s")
	must.OK(t, listen(ctx, q, sock))
	greeted, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		_, err := nbd.Connect(ctx, sock, func(conn net.Conn, _ bool) error {
			_, _ = io.ReadFull(conn, make([]byte, 18))
			close(greeted)
			_, err := conn.Read(make([]byte, 1))
			return err
		})
		ended <- err
	}()
	select {
	case <-greeted:
	case err := <-ended:
		t.Fatal(err)
	}
	must.OK(t, a.layout.StopExport(ctx, q))
	if <-ended == nil {
		t.Error("the client is connected")
	}
}
