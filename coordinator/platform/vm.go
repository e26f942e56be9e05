package platform

import (
	"context"
	"io"
	"os"
	"time"

	"colod/qmp"
)

// VM is all that colod does with a guest's VM: *qmp.VM, but for the type of the events. Who needs a part of it takes the interface of that part.
type VM interface {
	Process
	Machine
	Runner
	Copier
	Saver
	Monitored
	AgentPort
	Serial
	Screen
	Devices
	Owned
	// Monitor is the way to the VM's block devices; nil: it has none.
	Monitor() *qmp.Monitor
	// Events are the VM's events from now on, until stop is called or the monitor ends.
	Events() (events <-chan qmp.Event, stop func())
	TapFD(tap string) (*os.File, error)
}

// Process is the VM as a process of the host.
type Process interface {
	PID() int
	Died() <-chan struct{}
	// Exited is closed when the process is gone, which may be after Died.
	Exited() <-chan struct{}
	DeathReport() string
	// Stays reports whether the process is still there when the guest has switched itself off.
	Stays() bool
	// Confined says whether the process reaches only what its guest needs, and why not wholly.
	Confined() (how, why string)
	Kill(context.Context) error
	Remove() error
	Close() error
}

// Machine is the guest's hardware, which its copy needs as well.
type Machine interface {
	Version() qmp.Version
	Accel() string // kvm or tcg; empty: not known
	// MachineType is the type of the guest's machine with its version.
	MachineType(ctx context.Context) (string, error)
	// Size is how many bytes of memory and how many processors the guest has.
	Size(ctx context.Context) (memory int64, cpus int, err error)
	Processor(context.Context) (qmp.Processor, error)
	// RAM is the guest's memory, to be read while it runs. The caller closes it.
	RAM(context.Context) (*qmp.RAM, error)
	// Tunnels reports whether the guest's network card may offer the segmentation of tunnels.
	Tunnels() bool
}

// Runner has the guest run or stand still.
type Runner interface {
	QueryStatus(context.Context) (qmp.Status, error)
	SystemPowerdown(context.Context) error
	SystemReset(context.Context) error
	Stop(context.Context) error
	Cont(context.Context) error
}

// Copier makes and follows the copy of a guest: COLO.
type Copier interface {
	PrepareSecondary(ctx context.Context, sock string) error
	// MakeCopyable is called before StartColo, and calls pausing if it has to pause the guest for a moment.
	MakeCopyable(ctx context.Context, pausing func()) error
	StartColo(ctx context.Context, sock string) (time.Time, error)
	// FirstCopy is how far StartColo or SaveState is; nil before the first one.
	FirstCopy() *qmp.FirstCopy
	TriggerCheckpoint(context.Context) error
	FireCheckpoint(done func(error)) bool
	PrimeCheckpoint()
	StopSoon() bool // colod does not call it
	LostHeartbeat(context.Context) (time.Time, error)
	ForgetColo(context.Context) error
	QueryColo(context.Context) (qmp.ColoStatus, error)
}

// PauseBounder is a Copier that can keep the pause at the end of a first copy short.
type PauseBounder interface {
	SetMaxPause(time.Duration)
}

var _ PauseBounder = (*qmp.VM)(nil)

// Saver saves the guest's memory. The guest runs meanwhile, and is only paused at the end, when still is called.
type Saver interface {
	SaveState(ctx context.Context, to io.Writer, still func(context.Context) error) (paused time.Duration, err error)
	FirstCopy() *qmp.FirstCopy
}

// Monitored is a VM that can be watched.
type Monitored interface {
	PID() int
	QueryStatus(context.Context) (qmp.Status, error)
	// Unanswered is how many commands its monitor has not answered yet.
	Unanswered() int
	// Tend sees to the VM's threads.
	Tend(context.Context)
}

// AgentPort leads to the guest's agent.
type AgentPort interface {
	// AgentSocket is the path of its socket; empty: there is none.
	AgentSocket(context.Context) (string, error)
}

// Serial is the guest's serial console.
type Serial interface {
	// OpenConsole makes sure that it takes input.
	OpenConsole(context.Context) error
}

// Screen is what the guest shows.
type Screen interface {
	// Picture writes it to a file, as PNG.
	Picture(ctx context.Context, path string) error
}

// Devices are those of the guest.
type Devices interface {
	// BrokenDevices names those that QEMU serves no longer.
	BrokenDevices(context.Context) ([]string, error)
}

// Owned is a VM that colod can let go, to run on as any other.
type Owned interface {
	Process() qmp.Process
	Sockets() qmp.Foreign
	// ForgetTap makes the tap go with the VM.
	ForgetTap(tap string) error
	Disown() error
}
