package e2e

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/qmp"
	"colod/qmp/nbd"
)

// TestNBDClientDuringADrain: a connection whose handshake ends while QEMU waits for a slow disk
// does not freeze the VM. See package nbd.
func TestNBDClientDuringADrain(t *testing.T) {
	needLab(t)
	const (
		handshake = "\x00\x00\x00\x03IHAVEOPT\x00\x00\x00\x07\x00\x00\x00\x07\x00\x00\x00\x01n\x00\x00"
		read      = "\x25\x60\x95\x13\x00\x00\x00\x00cookie..\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02\x00"
	)
	beside(t)
	for _, suite := range qemuSuites {
		t.Run(suite, func(t *testing.T) {
			binary := unpackQEMU(t, suite)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			dir, err := os.MkdirTemp("", "colod-drain-") // short enough for sockets
			must.OK(t, err)
			defer os.RemoveAll(dir)
			qemu, err := qmp.Launch(ctx, qmp.QEMUConfig{Name: "drain", RunDir: dir, Binary: binary, Accel: qmp.TCG, Memory: 16 << 20,
				Args: []string{"-blockdev", "null-co,node-name=n,latency-ns=3000000000"}}, false)
			must.OK(t, err)
			defer qemu.Close()
			defer qemu.Kill(context.WithoutCancel(ctx))
			mon, sock := qemu.Monitor(), filepath.Join(dir, "nbd")
			must.OK(t, mon.Run(ctx, "cont", nil, nil))
			must.OK(t, mon.Run(ctx, "nbd-server-start", map[string]any{"addr": map[string]any{"type": "unix", "data": map[string]string{"path": sock}}}, nil))
			must.OK(t, mon.Run(ctx, "block-export-add", map[string]string{"type": "nbd", "id": "n", "node-name": "n"}, nil))
			slow, err := net.Dial("unix", sock)
			must.OK(t, err)
			defer slow.Close()
			_, err = io.WriteString(slow, handshake+read)
			must.OK(t, err)
			for range 20 { // QEMU takes a step of that connection between two commands
				must.OK(t, mon.Run(ctx, "query-status", nil, nil))
			}

			events, stopped, attempts := qemu.Subscribe(0), make(chan error, 1), 0
			conn, err := nbd.Connect(ctx, sock, func(conn net.Conn, _ bool) error {
				_, err := io.ReadFull(conn, make([]byte, 18))
				must.OK(t, err)
				if attempts++; attempts == 1 {
					go func() { stopped <- mon.Run(ctx, "stop", nil, nil) }()
					for e := range events.C {
						if e.Name == "STOP" { // the drain follows
							break
						}
					}
				}
				if _, err = io.WriteString(conn, handshake); err == nil {
					_, err = conn.Read(make([]byte, 1))
				}
				return err
			})
			must.OK(t, err)
			defer conn.Close()
			must.OK(t, <-stopped)
			if !qemu.Version().Less(8, 2, 0) && attempts == 1 {
				t.Error("the handshake has missed the drain, so nothing is shown")
			}
		})
	}
}
