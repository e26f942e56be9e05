package lab

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"colod/coordinator/host/preflight"
	"colod/internal/sys/osthread"
	"colod/qmp"
)

// This file checks that this machine has what a lab needs.

// findQEMU is the path of the QEMU asked for, as the hosts understand it, too; "" is that of
// qemuBinary.
func findQEMU(asked string) (string, error) {
	if asked == "" {
		return "", nil
	}
	found, err := exec.LookPath(asked)
	if err != nil {
		return "", fmt.Errorf("find QEMU: %w", err)
	}
	return filepath.Abs(found)
}

// checkMachine names everything missing on this machine at once.
func checkMachine(qemu string) error {
	var missing []string
	if os.Geteuid() != 0 {
		missing = append(missing, "root (network namespaces, taps and tc need it: use sudo)")
	} else if osthread.Throwaway(func() error { return unix.Unshare(unix.CLONE_NEWNET) }) != nil {
		missing = append(missing, "the right to make namespaces (start a container with --privileged)")
	}
	for _, tool := range []struct{ name, pkg string }{{"ip", "iproute2"}, {qemu, "qemu-system-x86"}} {
		if _, err := exec.LookPath(tool.name); err != nil {
			missing = append(missing, fmt.Sprintf("%s (package %s: make setup installs it)", tool.name, tool.pkg))
		}
	}
	if _, err := os.Stat("/dev/net/tun"); err != nil {
		missing = append(missing, "/dev/net/tun (modprobe tun, or start a container with --privileged)")
	}
	if len(missing) > 0 {
		return fmt.Errorf("bring lab up: this machine lacks %s", strings.Join(missing, "; "))
	}
	return nil
}

// checkQEMU finds a faulty QEMU in a second. The lab would wait minutes for its protection.
func checkQEMU(ctx context.Context, qemu string) error {
	err := tryQEMU(ctx, qemu)
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	return fmt.Errorf("bring lab up: %w\nUse Debian's QEMU in a temporary system instead. In colod's source, run: sudo deploy/test/root.sh make demo (or make test)", err)
}

// tryQEMU returns why a QEMU cannot protect a VM without disks, or nil.
func tryQEMU(ctx context.Context, binary string) error {
	info, err := qmp.Probe(ctx, binary)
	switch {
	case err != nil:
		return err
	case len(info.Missing) > 0:
		return fmt.Errorf("%s %s lacks %s", info.Binary, info.Version, strings.Join(info.Missing, ", "))
	case info.Support == qmp.Unsupported:
		return fmt.Errorf("%s %s: %s", info.Binary, info.Version, info.Why)
	}
	if err = preflight.ProveCOLO(ctx, info.Binary, false); err == nil {
		return nil
	}
	err = fmt.Errorf("QEMU %s cannot protect a VM; a test without a disk failed: %w", info.Version, err)
	if info.Support == qmp.Faulty {
		return fmt.Errorf("%s %s: %s\n%w", info.Binary, info.Version, info.Why, err)
	}
	return err
}
