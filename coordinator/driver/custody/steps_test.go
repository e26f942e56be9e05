package custody

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/coordinator/witness"
	"colod/internal/sys/procstat"
	"colod/internal/test/must"
	"colod/internal/util/statefile"
	"colod/qmp"
)

// These tests pin the steps of a release and of an adoption.

// outsider is a QEMU whose process is only inspected, and the host on which it runs. It fits the
// VM's configuration, and cannot be claimed.
type outsider struct {
	platform.QEMU
	platform.Adopter
	process  qmp.Process
	onDisown func()
}

func newOutsider(t *testing.T, pid int) *outsider {
	stat, err := procstat.Process(pid)
	must.OK(t, err)
	boot, err := procstat.Boot()
	must.OK(t, err)
	return &outsider{process: qmp.Process{PID: pid, Start: stat.Start, Boot: boot, Taps: []string{"tap0"}}, onDisown: func() {}}
}

func (o *outsider) Process() qmp.Process { return o.process }
func (o *outsider) Sockets() qmp.Foreign { return qmp.Foreign{Name: "g", Tap: "tap0"} }
func (o *outsider) Disown() error        { o.onDisown(); return nil }
func (o *outsider) turn() platform.Turn  { return platform.Turn{QEMU: &platform.Running{QEMU: o}} }

func (o *outsider) InspectQEMU(context.Context, *config.Pair, string) (*machine.Running, *qmp.Machine, error) {
	m := &qmp.Machine{Version: qmp.Version{Major: 7, Minor: 2}}
	return &machine.Running{Machine: m, Process: o.process, Status: "running", COLO: "none"}, m, nil
}

var errClaim = errors.New("the monitor does not answer")

func (o *outsider) ClaimQEMU(context.Context, string, qmp.Foreign) (platform.QEMU, error) {
	return nil, errClaim
}

func newCustody(t *testing.T, host *outsider) *Custody {
	p := &config.Pair{Name: "g", Network: config.Network{Tap: "vm0"}}
	return New(Options{
		VMConfig: p, Host: "a", Dir: t.TempDir(), VMDir: t.TempDir(), Adopter: host, Log: zerolog.Nop(),
		QEMU:   func() *platform.Running { return nil },
		Size:   func() machine.Size { return machine.SizeOf(p) },
		Record: func() witness.Record { return witness.Record{Primary: "a"} },
	})
}

// The next colod knows of the VM, whenever this colod dies.
func TestReleasedVMIsNotedFirst(t *testing.T) {
	qemu := newOutsider(t, os.Getpid())
	c, isNoted := newCustody(t, qemu), false
	qemu.onDisown = func() { isNoted = New(c.Options).Outside() }
	if must.OK(t, c.LetGo(qemu.turn())); !isNoted {
		t.Error("the VM was not let go after its note")
	}

	c = newCustody(t, qemu)
	must.OK(t, os.Mkdir(c.file(), 0o700)) // it cannot be replaced
	qemu.onDisown = func() { t.Error("the VM is let go without a note") }
	if c.LetGo(qemu.turn()) == nil {
		t.Error("the note cannot be written, and the release succeeds")
	}
}

func TestNoLaunchWhileTheReleasedVMLives(t *testing.T) {
	for _, lives := range []bool{true, false} {
		qemu := newOutsider(t, os.Getpid())
		if !lives {
			qemu.process.Start++ // another process has its number
		}
		c := newCustody(t, qemu)
		must.OK(t, c.LetGo(qemu.turn()))
		if err := New(c.Options).Free(); (err != nil) != lives {
			t.Errorf("the process lives: %v; a launch: %v", lives, err)
		}
	}
}

// A note that cannot be read may name a VM that still runs.
func TestNoLaunchWhileTheNoteIsUnreadable(t *testing.T) {
	for name, damage := range map[string]func(file string) error{
		"empty":      func(file string) error { return os.Truncate(file, 0) },
		"torn":       func(file string) error { return os.Truncate(file, 40) },
		"read error": func(file string) error { return errors.Join(os.Remove(file), os.Mkdir(file, 0o700)) },
	} {
		qemu := newOutsider(t, os.Getpid())
		c := newCustody(t, qemu)
		must.OK(t, c.LetGo(qemu.turn()))
		must.OK(t, damage(c.file()))
		if err := c.Free(); err == nil || !strings.Contains(err.Error(), "remove "+c.file()) {
			t.Errorf("%s: a launch: %v", name, err)
		}
		must.OK(t, os.Remove(c.file()))
		must.OK(t, c.Free())
	}
}

func TestAdoptionReplacesAnUnreadableNote(t *testing.T) {
	c := newCustody(t, newOutsider(t, os.Getpid()))
	must.OK(t, os.WriteFile(c.file(), nil, 0o600))
	c.Ask = func(context.Context, pair.Ask) error { return errClaim }
	if _, err := c.Adopt(t.Context(), api.AdoptRequest{}); !errors.Is(err, statefile.ErrUnusable) {
		t.Errorf("without a monitor: %v", err)
	}
	if _, err := c.Adopt(t.Context(), api.AdoptRequest{Monitor: "/monitor"}); !errors.Is(err, errClaim) || !c.Outside() {
		t.Errorf("%v; the note names the VM: %v", err, c.Outside())
	}
}

func TestAdoptionIsNotedBeforeTheRecord(t *testing.T) {
	c, isNoted := newCustody(t, newOutsider(t, os.Getpid())), false
	c.Ask = func(context.Context, pair.Ask) error {
		isNoted = New(c.Options).Outside()
		return errClaim
	}
	if a, err := c.Adopt(t.Context(), api.AdoptRequest{Monitor: "/monitor"}); !errors.Is(err, errClaim) || !isNoted {
		t.Fatalf("%+v, %v; the note came first: %v", a, err, isNoted)
	}
	if c.Free() == nil {
		t.Error("the record names this host, which may launch a VM beside the one that it has not adopted")
	}
}

func TestNoAdoptionBesideTheReleasedVM(t *testing.T) {
	released := newOutsider(t, os.Getpid())
	c := newCustody(t, newOutsider(t, os.Getppid()))
	must.OK(t, c.LetGo(released.turn()))
	c.Ask = func(context.Context, pair.Ask) error {
		t.Error("a second VM is being adopted")
		return nil
	}
	if a, err := c.Adopt(t.Context(), api.AdoptRequest{Monitor: "/monitor"}); err == nil {
		t.Errorf("the answer: %+v", a)
	}
	if l := c.released(); l == nil || l.Process.PID != released.process.PID {
		t.Errorf("the note: %+v", l)
	}
}

func TestFailedClaimKeepsTheNote(t *testing.T) {
	qemu := newOutsider(t, os.Getpid())
	c := newCustody(t, qemu)
	must.OK(t, c.LetGo(qemu.turn()))
	if _, err := c.Take(t.Context()); !errors.Is(err, errClaim) || c.Free() == nil {
		t.Errorf("%v; a launch: %v", err, c.Free())
	}
}

// colod cannot see a VM that another program has started and nobody has offered.
func TestVMOfAnotherProgramIsNotLaunched(t *testing.T) {
	c := newCustody(t, nil)
	c.VMConfig.VM.Adopt = true
	if _, err := c.Take(t.Context()); err == nil {
		t.Error("a VM may be launched, although nobody has asked for that")
	}
	c.Start(1, func() bool { return true })
	_, err := c.Take(t.Context())
	must.OK(t, err)
}
