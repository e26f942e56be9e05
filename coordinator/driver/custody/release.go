package custody

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/internal/util/bounded"
	"colod/internal/util/statefile"
)

// This file has the steps of colod release, after which the VM's QEMU keeps running without colod.
// The pair machine (package pair) leads the release. The data path is colod's code that handles the
// VM's frames. In its mode "pass", the kernel alone forwards them. A "rewritten" connection has
// survived a takeover, and works only while the data path adjusts its TCP sequence numbers. The
// note (type letGo in custody.go) records which QEMU was released.

// releaseWait is how long a release waits until the VM's connections no longer need colod. The
// kernel carries them 2 s after the VM becomes unprotected, unless some have to be rewritten.
const releaseWait = 20 * time.Second

// joinWait is how long a bridge may make the VM's tap wait: with STP twice
// its forward delay, which is 30 s at most.
const joinWait = 75 * time.Second

// Release stops protecting the VM and lets its QEMU go, which keeps running without colod.
func (c *Custody) Release(ctx context.Context, req api.ReleaseRequest) error {
	end, err := c.begin()
	if err != nil {
		return err
	}
	defer end()
	if n := c.Cards.Data().Stats().Rewritten; n > 0 && !req.Force && c.Primary() {
		return errRewritten(n) // refuse before the secondary is given up for the release
	}
	return c.Ask(ctx, pair.Ask{Op: pair.OpRelease, Force: req.Force})
}

func errRewritten(n int) error {
	return fmt.Errorf("%d connections survived a takeover, and colod must rewrite them: a release would end them; wait until they are closed, or use --force", n)
}

// Unbind waits until the kernel alone can carry the VM's connections, and the bridge has taken its
// taps. With force, connections may end.
func (c *Custody) Unbind(ctx context.Context, force bool) error {
	data := c.Cards.Data()
	if err := awaitCards(ctx, releaseWait, func() (bool, error) {
		st := data.Stats()
		return force || st.Rewritten == 0 && st.Mode == "pass", nil
	}); err != nil {
		if n := data.Stats().Rewritten; n > 0 {
			return errRewritten(n)
		}
		return fmt.Errorf("wait until the kernel carries the VM's connections: %w", err)
	}
	if data.Stats().Mode != "pass" {
		return nil
	}
	if err := awaitCards(ctx, joinWait, c.Cards.Join); err != nil {
		return fmt.Errorf("wait for the bridge to take the VM's tap: %w", err)
	}
	return nil
}

// awaitCards waits at most limit until done finds the network cards ready. Its errors are for the
// operator.
func awaitCards(ctx context.Context, limit time.Duration, done func() (bool, error)) error {
	switch err := bounded.PollFor(ctx, limit, 10*time.Millisecond, done); {
	case errors.Is(err, bounded.ErrLate):
		return fmt.Errorf("not within %s", limit)
	case err != nil && errors.Is(err, ctx.Err()):
		return errors.New("colod is being stopped")
	default:
		return err
	}
}

// LetGo gives up control of a QEMU, which keeps running. It first stores the note that identifies
// the QEMU, so that no second one is launched beside it.
func (c *Custody) LetGo(now platform.Turn) error {
	qemu := now.QEMU
	l := letGo{Process: qemu.Process(), Foreign: qemu.Sockets(), Since: time.Now()}
	if err := statefile.Write(c.file(), letGoKind, &l); err != nil {
		return fmt.Errorf("record which QEMU is released: %w", err)
	}
	for i, tap := range l.Foreign.Taps() {
		// Only the taps in the VM's configuration are to disappear with QEMU.
		if cards := c.VMConfig.Cards(); i >= len(cards) || tap != cards[i].Tap {
			continue
		}
		if err := qemu.ForgetTap(tap); err != nil {
			c.Log.Warn().Err(err).Msg("the VM's tap will remain after its QEMU has ended")
		}
	}
	if err := qemu.Disown(); err != nil {
		return err
	}
	c.Log.Info().Int("pid", l.Process.PID).Str("tap", strings.Join(l.Foreign.Taps(), ", ")).Msg("VM released; it keeps running without colod")
	return nil
}
