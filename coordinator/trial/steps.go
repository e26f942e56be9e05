package trial

import (
	"context"
	"fmt"
	"os"
	"syscall"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/util/bounded"
)

// LongestSilence limits the step api.TrialSilence, in which a host imitates its own loss by
// freezing its QEMU (fallSilent). The step must end before that host's own colod would give the
// frozen QEMU up.
const LongestSilence = 2 * time.Second

// A trial tests two hosts with a temporary VM (trial.go). This file has the steps of a full trial:
// protect the VM, move it to the other host, and imitate the loss of its host. In the description
// of that VM, With is the other host. n.ask sends a request to that host (peer.go), whereas n.Ask
// sends one to the VM's pair machine on this host.

// runStep carries out a step of a full trial on the host of its primary.
func (n *Trials) runStep(ctx context.Context, g *vm, step string) error {
	switch step {
	case "":
		return nil
	case api.TrialProtect:
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		// The copy continues after the timeout, and the status shows a failure.
		_ = n.Ask(ctx, g.Name, pair.OpProtect)
		return nil
	case api.TrialMove:
		return n.Ask(ctx, g.Name, pair.OpSwitchover)
	case api.TrialSilence:
		return n.fallSilent(ctx, g)
	}
	return fmt.Errorf("a trial has no step %q", step)
}

// IsSilent reports whether this host is to send no message about the trial's VM. n may be nil.
func (n *Trials) IsSilent() bool { return n != nil && n.silent.Load() }

// fallSilent imitates the loss of this host, for the trial's VM only: its QEMU is frozen, and no
// message about it is sent to the other host. The heartbeats must continue for the other VMs, so
// fallSilent waits for their timeout itself, and then asks the other host to treat this one as
// lost.
func (n *Trials) fallSilent(ctx context.Context, g *vm) error {
	running, primary := n.QEMU(g.Name)
	if running == nil || !primary {
		return fmt.Errorf("host %s does not run the trial's primary", n.Config.Node)
	}
	qemu, _ := os.FindProcess(running.PID()) // never fails on Linux, and holds on to the process
	defer qemu.Release()
	if err := qemu.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	n.silent.Store(true)
	time.Sleep(min(n.Config.Heartbeat.Timeout.D(), LongestSilence))
	_ = qemu.Kill() // otherwise this host would compete for the ownership record
	_, err := n.ask(ctx, g.With, question{Do: doLose, VM: &vm{Name: g.Name}})
	n.silent.Store(false)
	if err == nil {
		_, err = n.ask(ctx, g.With, question{Do: doMeet, VM: &vm{Name: g.Name}})
	}
	n.Meet(g.Name, g.With)
	return err
}

// loseOther reports to the trial's pair machine that the other host is lost, and waits for the
// takeover.
func (n *Trials) loseOther(ctx context.Context, name, other string) error {
	n.Lose(name, other)
	if bounded.PollFor(ctx, lease/2, 20*time.Millisecond, func() (bool, error) {
		_, primary := n.QEMU(name)
		return primary, nil
	}) == nil {
		return nil
	}
	return fmt.Errorf("host %s has not taken the trial's VM over", n.Config.Node)
}
