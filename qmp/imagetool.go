package qmp

import (
	"context"
	"os/exec"

	"colod/internal/sys/qemutool"
	"colod/internal/sys/sandbox"
)

// ImageTool is qemu-img in a sandbox, with the files of s and no others. VMs write what it reads,
// and an attacker who takes over a QEMU can write an image that names any file.
func ImageTool(ctx context.Context, s sandbox.Spec, args ...string) (*exec.Cmd, error) {
	return qemutool.Confine(ctx, "qemu-img", s, args...)
}
