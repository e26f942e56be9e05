package client

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
)

// Restart restarts the service colod.
func Restart(ctx context.Context) error { return Systemctl(ctx, "restart", "colod") }

// Reload makes the service apply its configuration file.
func Reload(ctx context.Context) error { return Systemctl(ctx, "reload", "colod") }

// Systemctl runs systemctl. Its error includes the program's output.
func Systemctl(ctx context.Context, args ...string) error {
	out, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}
