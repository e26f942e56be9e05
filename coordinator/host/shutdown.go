package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"colod/coordinator/host/platform"
	"colod/qmp"
	"colod/qmp/agent"
)

// ShutDownVMs asks the operating system of each VM that runs without a colod to shut down. It
// waits until their QEMUs have ended, or until ctx ends. It reports what it does to out.
func ShutDownVMs(ctx context.Context, runDir string, out io.Writer) error {
	vms, err := os.ReadDir(platform.VMDir(runDir, ""))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("look for VMs: %w", err)
	}
	errs := make([]error, len(vms))
	var wg sync.WaitGroup
	for i, e := range vms {
		wg.Go(func() {
			dir := filepath.Join(platform.VMDir(runDir, ""), e.Name())
			if err := shutDownVM(ctx, dir, out); err != nil && !errors.Is(err, qmp.ErrNoQEMU) {
				errs[i] = fmt.Errorf("shut down VM %s: %w", e.Name(), err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func shutDownVM(ctx context.Context, dir string, out io.Writer) error {
	qemu, err := qmp.Adopt(ctx, dir)
	if err != nil {
		return err
	}
	defer qemu.Close()
	if st, err := qemu.QueryStatus(ctx); err == nil && st.Status == "paused" {
		if err := qemu.Cont(ctx); err != nil {
			return err
		}
	}
	if err := qemu.SystemPowerdown(ctx); err != nil {
		return err
	}
	if path, err := qemu.AgentSocket(ctx); err == nil && path != "" {
		a := agent.New(path)
		defer a.Close()
		_ = a.ShutDownWindows(ctx) // the power button may have been enough
	}
	fmt.Fprintf(out, "%s: colod does not run; the VM is shut down\n", filepath.Base(dir))
	select {
	case <-qemu.Exited():
		return nil
	case <-ctx.Done():
		return fmt.Errorf("it still runs: %w", ctx.Err())
	}
}
