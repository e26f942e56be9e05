// Package sandbox starts a program that reaches only the files, and makes only the system calls,
// that it needs. colod starts each QEMU like that, so an attacker who breaks out of a VM finds
// nothing of other VMs, of colod or of other hosts.
//
// A user or a namespace of its own for each QEMU would need rights that colod does not have. What
// any process may take away from itself is enough (docs/decisions/README.md): Landlock for files,
// and a filter of system calls for what Landlock does not know, such as truncate(2) before Linux
// 6.2, changes of modes, signals and addresses of sockets.
//
// The limits have to be set between fork and exec, and the filter names its own process. Go runs no
// code there, so [Command] starts the present program once more, which sets the limits in this
// package's init, and then becomes the other program.
// A thread of colod cannot set them beforehand, because its filter could not name the process that
// QEMU may signal.
package sandbox

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
)

// Spec is what a program may reach. These limits are called its cell. What does not exist is left
// out.
type Spec struct {
	Programs []string `json:",omitempty"` // directories and files that are run and read
	Read     []string `json:",omitempty"`
	Write    []string `json:",omitempty"` // read and written, but not made: files, and those in directories
	Fill     []string `json:",omitempty"` // directories in which everything may be made, but links and devices
	Sockets  []string `json:",omitempty"` // directories in which sockets are made and removed
	Bind     []string `json:",omitempty"` // directories in which sockets are made
	Network  bool     `json:",omitempty"` // sockets of the internet's protocols
	IOUring  bool     `json:",omitempty"` // system calls that the filter does not see
	// Forks says that the program starts others, as a script does: the filter then cannot name the
	// one process that may be signalled.
	Forks bool `json:",omitempty"`
	// Unlimited starts the program in no cell, whatever the fields above say.
	Unlimited bool `json:",omitempty"`
	// Inspectable lets processes of the same user outside cells read its memory, also under Yama.
	Inspectable bool `json:",omitempty"`

	Env []string `json:",omitempty"` // set by Command
}

// State is what a running program is kept from.
type State struct {
	Files   bool // all that the Spec does not name
	Calls   bool // system calls that change other programs, or files without opening them
	Network bool
	Signals bool // to other programs
}

// Whole reports whether nothing is missing. The network is left open on purpose, or not at all.
func (s State) Whole() bool { return s.Files && s.Calls && s.Signals }

// enterName is the name by which the present program knows that it is to become another one.
const enterName = "colod-cell"

// Command is exec.CommandContext for a program in a cell of its own. Set Env and not cmd.Env.
func Command(ctx context.Context, s Spec, env []string, path string, args ...string) (*exec.Cmd, error) {
	keep := make([]string, 0, len(env))
	for _, e := range env {
		// These would already work on the present program. Others stay out of the command line,
		// which everybody may read.
		if strings.HasPrefix(e, "LD_") || strings.HasPrefix(e, "GO") || strings.HasPrefix(e, "MALLOC_") {
			s.Env = append(s.Env, e)
		} else {
			keep = append(keep, e)
		}
	}
	text, err := json.Marshal(s)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, "/proc/self/exe")
	cmd.Args = append([]string{enterName, string(text), path}, args...)
	cmd.Env = keep
	return cmd, nil
}

func init() {
	if len(os.Args) < 3 || os.Args[0] != enterName {
		return
	}
	err := become(os.Args[1], os.Args[2], os.Args[2:])
	fmt.Fprintf(os.Stderr, "colod: start %s: %v\n", os.Args[2], err)
	os.Exit(126)
}

func become(text, path string, args []string) error {
	var s Spec
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		return err
	}
	if s.Inspectable {
		allowAccess()
	}
	if !s.Unlimited {
		if err := lock(&s); err != nil {
			return fmt.Errorf("set limits: %w", err)
		}
	}
	return syscall.Exec(path, args, append(os.Environ(), s.Env...))
}

// The cell is marked in the kernel, so that colod recognises who is in one, also after a restart,
// and whatever the program starts: its limit for message queues, which QEMU does not use, has a
// value that nobody sets by chance. A process can only lower that limit, and the filter keeps those
// in a cell from it.
const (
	markLimit = 12 // RLIMIT_MSGQUEUE, setrlimit(2)
	markBase  = 0xce00
	markMask  = 0xff
	markName  = "Max msgqueue size"
)

func (s State) mark() uint64 {
	n := uint64(markBase)
	for i, yes := range []bool{s.Files, s.Calls, s.Network, s.Signals} {
		if yes {
			n |= 1 << i
		}
	}
	return n
}

// Of reports whether a process is in a cell, and in which. The error is why that cannot be told.
func Of(pid int) (State, bool, error) {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/limits")
	if err != nil {
		return State{}, false, err
	}
	_, line, _ := strings.Cut(string(b), markName)
	f := strings.Fields(line)
	if len(f) < 2 {
		return State{}, false, fmt.Errorf("process %d: its limits have no %q", pid, markName)
	}
	n, err := strconv.ParseUint(f[1], 10, 64) // the hard limit
	if err != nil || n&^markMask != markBase {
		return State{}, false, nil //nolint:nilerr // "unlimited" is no mark
	}
	bit := func(i int) bool { return n&(1<<i) != 0 }
	return State{Files: bit(0), Calls: bit(1), Network: bit(2), Signals: bit(3)}, true, nil
}
