package qmp

import (
	"context"
	"os"
	"os/exec"
	"slices"

	"colod/internal/sys/sandbox"
)

// ImageTool is qemu-img in a cell, with the files of s and no others. Guests write what it reads, and who takes over a QEMU can write an
// image that names any file.
func ImageTool(ctx context.Context, s sandbox.Spec, args ...string) (*exec.Cmd, error) {
	return ConfineTool(ctx, "qemu-img", s, args...)
}

// ConfineTool is [ImageTool] for another program of QEMU that reads images.
func ConfineTool(ctx context.Context, program string, s sandbox.Spec, args ...string) (*exec.Cmd, error) {
	bin, err := exec.LookPath(program)
	if err != nil {
		return nil, err
	}
	s.Programs = slices.Concat(programFiles, (&VMConfig{}).program(bin))
	s.Read = slices.Concat(s.Read, readFiles)
	s.Write = slices.Concat(s.Write, []string{"/dev/null", "/dev/urandom"})
	s.Forks = isScript(bin)
	return sandbox.Command(ctx, s, append(os.Environ(), "LC_ALL=C"), bin, args...)
}
