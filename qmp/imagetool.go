package qmp

import (
	"context"
	"os/exec"

	"colod/internal/sys/qemutool"
	"colod/internal/sys/sandbox"
)

// ImageTool is qemu-img in a cell, with the files of s and no others. Guests write what it reads,
// and who takes over a QEMU can write an image that names any file.
func ImageTool(ctx context.Context, s sandbox.Spec, args ...string) (*exec.Cmd, error) {
	return qemutool.Confine(ctx, "qemu-img", s, args...)
}
