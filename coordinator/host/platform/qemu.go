package platform

import (
	"context"
	"io"
	"os"
	"time"

	"colod/internal/hardware"
	"colod/qmp"
)

// QEMU is the QEMU process of one copy of a VM, with all that colod does with it. It is *qmp.QEMU,
// except for the type of the events. Code that needs only a part of it takes the interface of that
// part.
type QEMU interface {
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
	// Events returns QEMU's events from now on, until stop is called or the monitor ends.
	Events() (events <-chan qmp.Event, stop func())
	TapFD(tap string) (*os.File, error)
}

// Process is QEMU as a process of the host.
type Process interface {
	PID() int
	Died() <-chan struct{}
	// Exited is closed when the process is gone, which may be after Died.
	Exited() <-chan struct{}
	DeathReport() string
	// Stays reports whether the process keeps running after the VM has powered itself off.
	Stays() bool
	// Confined says how far the process is limited to what its VM needs, and if not fully, why.
	Confined() (how, why string)
	// MarkExpendable makes the process the first choice of the OOM killer, or undoes that.
	MarkExpendable(on bool) error
	Kill(context.Context) error
	Remove() error
	Close() error
}

// Machine is the VM's virtual hardware, which the secondary must have as well.
type Machine interface {
	Version() qmp.Version
	Accel() string // kvm or tcg; empty: not known
	// MachineType returns QEMU's machine type with its version.
	MachineType(ctx context.Context) (string, error)
	// Size returns how many bytes of memory and how many processors the VM has.
	Size(ctx context.Context) (memory int64, cpus int, err error)
	Processor(context.Context) (qmp.Processor, error)
	// RAM opens the VM's memory for reading while the VM runs. The caller closes it.
	RAM(context.Context) (*qmp.RAM, error)
	// Tunnels reports whether the VM's network card may offer the segmentation of tunnels.
	Tunnels() bool
	// Traits returns the details of the hardware that were chosen when the VM booted.
	Traits() hardware.Traits
}

// Runner pauses, resumes, resets and shuts down the VM.
type Runner interface {
	QueryStatus(context.Context) (qmp.Status, error)
	SystemPowerdown(context.Context) error
	SystemReset(context.Context) error
	Stop(context.Context) error
	Cont(context.Context) error
}

// Copier is QEMU's COLO: it makes the first copy of the VM, and takes the checkpoints.
type Copier interface {
	PrepareSecondary(ctx context.Context, sock string) error
	// BeforeLoad returns what a secondary needs in each checkpoint, after it has paused and before
	// it loads the state. It returns nil if nothing is needed.
	BeforeLoad(context.Context) (func(context.Context) error, error)
	// SetMaxPause bounds the pause at the end of the next StartColo.
	SetMaxPause(time.Duration)
	// MakeCopyable is called before StartColo. It calls pausing if it has to pause the VM briefly.
	MakeCopyable(ctx context.Context, pausing func()) error
	StartColo(ctx context.Context, sock string) (time.Time, error)
	// FirstCopy returns the progress of StartColo or SaveState; nil before the first call of
	// either.
	FirstCopy() *qmp.FirstCopy
	TriggerCheckpoint(context.Context) error
	// FireCheckpoint is TriggerCheckpoint without waiting. It does nothing and reports false unless
	// PrimeCheckpoint has prepared the trigger.
	FireCheckpoint(done func(error)) bool
	PrimeCheckpoint()
	// LostHeartbeat lets QEMU continue without the other copy, and returns when the VM resumed.
	LostHeartbeat(context.Context) (time.Time, error)
	// ForgetColo keeps a later ordinary migration from beginning COLO again.
	ForgetColo(context.Context) error
	QueryColo(context.Context) (qmp.ColoStatus, error)
}

// Saver saves the VM's memory. The VM runs meanwhile, and is only paused at the end, when still is
// called.
type Saver interface {
	SaveState(ctx context.Context, to io.Writer, still func(context.Context) error) (paused time.Duration, err error)
	FirstCopy() *qmp.FirstCopy
}

// Monitored is what the supervision needs of a QEMU.
type Monitored interface {
	PID() int
	QueryStatus(context.Context) (qmp.Status, error)
	// Unanswered is how many commands its monitor has not answered yet.
	Unanswered() int
	// Tend sets the priorities of QEMU's new threads.
	Tend(context.Context)
	// Monitor returns the monitor through which the block devices are managed; nil if there is
	// none.
	Monitor() *qmp.Monitor
}

// AgentPort is the channel to the guest agent.
type AgentPort interface {
	// AgentSocket returns the path of the agent's socket; empty if there is none.
	AgentSocket(context.Context) (string, error)
}

// Serial is the VM's serial console.
type Serial interface {
	// OpenConsole makes sure that the console takes input.
	OpenConsole(context.Context) error
}

// Screen is the VM's screen.
type Screen interface {
	// Picture writes what the screen shows to a file, as PNG.
	Picture(ctx context.Context, path string) error
}

// Devices are the VM's devices.
type Devices interface {
	// BrokenDevices names the devices that QEMU no longer serves.
	BrokenDevices(context.Context) ([]string, error)
}

// Owned is a QEMU that colod can give up, so that it keeps running as an ordinary QEMU.
type Owned interface {
	Process() qmp.Process
	Sockets() qmp.Foreign
	// ForgetTap makes the tap disappear when QEMU ends.
	ForgetTap(tap string) error
	Disown() error
}
