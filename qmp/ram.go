package qmp

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// RAM is the VM's main memory, read from outside while the VM runs.
type RAM struct {
	name string
	at   int64 // in QEMU's address space

	pid       int
	died      <-chan struct{} // closed when QEMU has died, after which another process may get its PID
	size      int64
	anonymous bool
	unmapped  error              // why QEMU's mappings are not known
	pieces    []unix.RemoteIovec // for Gather
	alarm     chan os.Signal     // for AwaitCPUTime
}

// RAM finds the VM's memory. Reading it needs the rights of ptrace, as TapFD does. Without them
// only the reads fail, because the memory's name alone is enough to offer digests of its pages.
func (v *QEMU) RAM(ctx context.Context) (*RAM, error) {
	var text string
	if err := v.mon.Run(ctx, "human-monitor-command", map[string]string{"command-line": "gpa2hva 0"}, &text); err != nil {
		return nil, fmt.Errorf("ask for the VM's memory: %w", err)
	}
	name, at, ok := hostAddress(text)
	if !ok {
		return nil, fmt.Errorf("ask for the VM's memory: QEMU answers %q", text)
	}
	size, _, err := v.Size(ctx)
	if err != nil {
		return nil, err
	}
	r := &RAM{name: name, at: at, size: size, pid: v.proc.pid, died: v.proc.died}
	var mappings []mapping
	mappings, r.unmapped = readMappings(r.pid)
	for _, m := range mappings {
		if m.start <= at && at < m.end {
			r.size, r.anonymous = min(size, m.end-at), m.anonymous
		}
	}
	return r, nil
}

// hostAddress reads "Host virtual address for 0x0 (pc.ram) is 0x7f2c3be00000".
func hostAddress(text string) (block string, at int64, ok bool) {
	_, rest, found := strings.Cut(text, "(")
	block, address, named := strings.Cut(rest, ") is 0x")
	at, err := strconv.ParseInt(strings.TrimSpace(address), 16, 64)
	return block, at, found && named && err == nil && block != ""
}

// Name is what QEMU's migration stream calls this block of memory.
func (r *RAM) Name() string { return r.name }

// Close does nothing: reading needs no descriptor.
func (r *RAM) Close() error { return nil }
