package qmp

import (
	"net"
	"path/filepath"
	"testing"
	"time"

	"colod/internal/test/must"
)

// TestRealDeprecatedLend: QEMU knows a lent connection by its name.
func TestRealDeprecatedLend(t *testing.T) {
	ctx := testContext(t, time.Minute)
	cfg := testConfig(t, "lend")
	v := launch(t, cfg, false)
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(cfg.RunDir, "lent")})
	must.OK(t, err)
	defer socket.Close()
	must.OK(t, v.Lend(ctx, "lent", socket))
	must.OK(t, v.Monitor().Run(ctx, "closefd", map[string]string{"fdname": "lent"}, nil))

	if tap, alive := RegisteredTap(cfg.RunDir); tap != "" || !alive {
		t.Errorf("a running VM without a network has the tap %q, and alive is %t", tap, alive)
	}
	if _, alive := RegisteredTap(t.TempDir()); alive {
		t.Error("an empty directory has a running VM")
	}
}
