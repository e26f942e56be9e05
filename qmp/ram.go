package qmp

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// RAM is the guest's main memory, read from outside while the guest runs.
type RAM struct {
	name string
	mem  *os.File
	at   int64 // in QEMU's address space

	pid       int
	size      int64
	anonymous bool
	local     [1]unix.Iovec // for Gather
	pieces    []unix.RemoteIovec
}

// RAM opens the guest's memory. It needs the rights of ptrace, as TapFD does.
func (v *VM) RAM(ctx context.Context) (*RAM, error) {
	var text string
	if err := v.mon.Run(ctx, "human-monitor-command", map[string]string{"command-line": "gpa2hva 0"}, &text); err != nil {
		return nil, fmt.Errorf("ask for the guest's memory: %w", err)
	}
	name, at, ok := hostAddress(text)
	if !ok {
		return nil, fmt.Errorf("ask for the guest's memory: QEMU answers %q", text)
	}
	size, _, err := v.Size(ctx)
	if err != nil {
		return nil, err
	}
	mappings, err := readMappings(v.proc.pid)
	if err != nil {
		return nil, fmt.Errorf("open the guest's memory: %w", err)
	}
	r := &RAM{name: name, at: at, pid: v.proc.pid}
	for _, m := range mappings {
		if m.start <= at && at < m.end {
			r.size, r.anonymous = min(size, m.end-at), m.anonymous
		}
	}
	// The descriptor stays with this process, whatever gets its number later.
	if r.mem, err = os.Open(fmt.Sprintf("/proc/%d/mem", v.proc.pid)); err != nil {
		return nil, fmt.Errorf("open the guest's memory: %w", err)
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

// Name is what QEMU's migration stream calls it.
func (r *RAM) Name() string { return r.name }

// ReadAt reads what the guest has from off on. The guest may write it meanwhile.
func (r *RAM) ReadAt(b []byte, off int64) (int, error) { return r.mem.ReadAt(b, r.at+off) }

// Close gives the descriptor back.
func (r *RAM) Close() error { return r.mem.Close() }
