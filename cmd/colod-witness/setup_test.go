package main

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"

	"colod/internal/test/must"
)

// TestInterruptedSetup: Ctrl-C while etcd starts ends the witness before setup returns, so the next
// setup does not take it for one that runs.
func TestInterruptedSetup(t *testing.T) {
	dir, files := t.TempDir(), t.TempDir()
	id, err := newHosts(t, "a").members.Issue("m", net.IPv4(127, 0, 0, 1))
	must.OK(t, err)
	for name, data := range map[string][]byte{"ca.pem": id.CA, "member.pem": id.Cert, "member.key": id.Key} {
		must.OK(t, os.WriteFile(filepath.Join(files, name), data, 0o600))
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must.OK(t, err)
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	ln.Close()

	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	ended := make(chan error, 1)
	go func() {
		_, err := run(ctx, "setup", "--files", files, "--hosts", "a", "--name", "m", "--address", "127.0.0.1", "--port", port, "--dir", dir)
		ended <- err
	}()
	s := &site{dir: filepath.Join(dir, "a")}
	must.Come(t, "the start of etcd", func() bool {
		_, starting := os.Stat(s.startMark())
		_, started := os.Stat(s.data())
		return starting == nil || started == nil
	})
	interrupt()
	if err := <-ended; err != nil && !errors.Is(err, context.Canceled) {
		t.Errorf("the interrupted setup: %v", err)
	}
	lock, err := s.lock()
	if err != nil {
		t.Fatalf("after the end of setup: %v", err)
	}
	lock.Close()
}
