package driver

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/internal/test/must"
)

// TestDeprecatedKill: the former methods of the driver reach QEMU, and killing QEMU causes a
// takeover.
func TestDeprecatedKill(t *testing.T) {
	a, b := newTestPair(t).protected()
	if !a.HasVM() || !strings.HasSuffix(a.Dir(), a.Name()) {
		t.Errorf("HasVM is %t, and the directory is %q", a.HasVM(), a.Dir())
	}
	if _, known := a.KVM(t.Context()); known {
		t.Error("KVM is known for a VM without a monitor")
	}
	if _, err := b.Screen(t.Context()); !errors.Is(err, ErrElsewhere) {
		t.Errorf("the screen of the secondary: %v", err)
	}
	must.OK(t, a.Kill(t.Context()))
	b.await("the takeover", func(s api.PairStatus) bool { return s.Role == "speaker" })
}

// TestDeprecatedAccept: a connection for an unknown session is refused, and gets the reason.
func TestDeprecatedAccept(t *testing.T) {
	a, _ := newTestPair(t).protected()
	greeting, err := ReadGreeting(bytes.NewReader(append([]byte("\x01\x01gs"), make([]byte, 32)...)))
	must.OK(t, err)
	for name, accept := range map[string]func(context.Context, net.Conn, net.Conn, string, *Greeting, bool) error{
		"state": a.AcceptState, "disk": a.AcceptDisk,
	} {
		near, far := net.Pipe()
		refused := make(chan error, 1)
		go func() {
			defer near.Close()
			refused <- accept(t.Context(), near, near, "b", greeting, true)
		}()
		answer, _ := io.ReadAll(far)
		if err := <-refused; err == nil || !strings.Contains(string(answer), err.Error()) {
			t.Errorf("%s: the error is %v, and the answer %q", name, err, answer)
		}
	}
}

func TestDeprecatedClip(t *testing.T) {
	longest := strings.Repeat("x", 1000)
	if Clip(longest) != longest || Clip(longest+"y") != longest+"..." {
		t.Error("Clip does not cut after 1000 bytes")
	}
}
