package machine

// This file has the rules for how much memory and how many processors a VM gets when the hosts'
// configurations differ. sizes.go applies them to a running colod.

import (
	"cmp"
	"path/filepath"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/internal/util/statefile"
)

// Size is how much memory and how many processors a VM has.
type Size struct {
	Memory int64 `json:"memory"` // bytes
	SMP    int   `json:"smp"`
}

// SizeOf returns the size that a configuration gives its VM.
func SizeOf(p *config.Pair) Size { return Size{int64(p.VM.Memory), p.VM.SMP} }

// WithSize returns a copy of a VM's configuration with this size.
func WithSize(p *config.Pair, s Size) *config.Pair {
	r := *p
	r.VM.Memory, r.VM.SMP = config.Size(s.Memory), s.SMP
	return &r
}

// Last is what a host remembers of the VM's last size. The host that starts a VM decides its size.
// The other hosts give the VM the same size when they start it later, unless their own
// configuration has been changed since.
type Last struct {
	// Size is the size with which the VM last ran, on any host. It is zero if none is known.
	Size Size `json:"size"`
	// Config is the size in this host's configuration at the time when the VM got its size. A value
	// that has been changed in the configuration since is 0 here, and the configuration then
	// applies.
	Config Size `json:"config"`
}

// Next returns the size that the VM gets when it is started on this host. own is the configured
// size. For example, this host has 2G configured, and another host has started the VM with 4G. The
// VM then gets 4G here too. If this host's value is changed to 3G afterwards, the VM gets 3G.
func (l Last) Next(own Size) Size {
	if l.Config.Memory == own.Memory {
		own.Memory = cmp.Or(l.Size.Memory, own.Memory)
	}
	if l.Config.SMP == own.SMP {
		own.SMP = cmp.Or(l.Size.SMP, own.SMP)
	}
	return own
}

// Read returns what to remember after the configuration has been read. own is the configured size.
// It marks each value that was changed in the configuration, so that the configured value applies
// at the next start.
func (l Last) Read(own Size) Last {
	if l.Config.Memory != own.Memory {
		l.Config.Memory = 0
	}
	if l.Config.SMP != own.SMP {
		l.Config.SMP = 0
	}
	return l
}

// Follow returns what to remember when another host has started the VM with size s. A value that
// the VM had before changes nothing, so that a change of this host's configuration still applies at
// the next start.
func (l Last) Follow(s, own Size) Last {
	if s.Memory != l.Size.Memory {
		l.Size.Memory, l.Config.Memory = s.Memory, own.Memory
	}
	if s.SMP != l.Size.SMP {
		l.Size.SMP, l.Config.SMP = s.SMP, own.SMP
	}
	return l
}

// Found returns what to remember when colod starts and finds the VM running here with size s. If
// that size is not the remembered one, such as when no size is stored, the configuration applies at
// the next start.
func (l Last) Found(s Size) Last { return l.Follow(s, Size{}) }

// Compare compares the remembered size with the configured size, own. It returns nil if they agree,
// or if nothing is remembered.
func (l Last) Compare(own Size) *api.GuestSize {
	next := l.Next(own)
	if l.Size == (Size{}) || l.Size == own && next == own {
		return nil
	}
	return &api.GuestSize{
		Memory: l.Size.Memory, SMP: l.Size.SMP, ConfigMemory: own.Memory, ConfigSMP: own.SMP, NextMemory: next.Memory, NextSMP: next.SMP,
	}
}

// LastFile is the name of the file in which a host stores [Last], in the VM's state directory.
const LastFile = "size"

// LastKind is the tag by which package statefile recognises the format of that file.
const LastKind = "colod-size-1"

// ReadLast reads the size that the host with this state directory remembers for a VM. The error is
// fs.ErrNotExist if it remembers none.
func ReadLast(stateDir, vm string) (Last, error) {
	var l Last
	if err := statefile.Read(filepath.Join(stateDir, "pairs", vm, LastFile), LastKind, &l); err != nil {
		return Last{}, err
	}
	return l, nil
}

// AsStarted returns the VM's configuration with the size that a start on this host would give it. A
// remembered size may differ from the configured one.
func AsStarted(p *config.Pair, stateDir string) *config.Pair {
	last, err := ReadLast(stateDir, p.Name)
	if err != nil {
		return p
	}
	return WithSize(p, last.Next(SizeOf(p)))
}
