package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/internal/admin/hypervisor"
	"colod/internal/admin/vmimport"
	"colod/internal/util/termsafe"
)

// move brings a VM from its program to colod. What it has changed is taken back if colod does not come to run the guest.
type move struct {
	*cli
	plan
	o      *protectOptions
	bar    *progress
	undo   []func(context.Context) error // the last one first
	copies map[string]os.FileInfo        // as the import left them
	since  time.Time                     // the VM is off
}

// errGuestRuns ends the way back: the guest has run from its copies, so its old disks are out of date.
var errGuestRuns = errors.New("colod has started the guest, whose old disks are out of date since then, so the old VM stays off: see colod status")

// Limits of the way back and of colod's start. An interruption ends neither.
const (
	wayBack     = 15 * time.Minute
	guestStarts = 2 * time.Minute
)

// run does everything until colod runs the guest.
func (v *move) run(ctx context.Context) error {
	err := v.change(ctx)
	if err == nil {
		return nil
	}
	v.bar.end()
	if ctx.Err() != nil {
		err = errInterrupted
	}
	back, cancel := context.WithTimeout(context.WithoutCancel(ctx), wayBack)
	defer cancel()
	v.step("back", "this failed, and colod takes its changes back: %v", err)
	for _, f := range slices.Backward(v.undo) {
		bad := f(back)
		if errors.Is(bad, errGuestRuns) {
			return fmt.Errorf("%w; %w", err, bad)
		}
		err = errors.Join(err, bad)
	}
	if v.from.vm == nil || v.state.Off {
		return fmt.Errorf("%w; everything is as it was before", err)
	}
	if s, bad := v.from.vm.State(back); bad != nil || s.Off {
		return fmt.Errorf("%w; the old VM is off: start it with %s", errors.Join(err, bad), v.from.vm.StartCommand())
	}
	return fmt.Errorf("%w; the old VM runs as before", err)
}

func (v *move) later(f func(context.Context) error) { v.undo = append(v.undo, f) }

func (v *move) change(ctx context.Context) error {
	if v.other.ssh != "" { // else it gets the description as a spare node
		if err := v.tellOther(ctx); err != nil {
			return err
		}
	}
	if err := v.shutDown(ctx); err != nil {
		return err
	}
	v.since = time.Now()
	if err := v.copy(ctx); err != nil {
		return err
	}
	// Until here the old VM starts with its host. From here on only colod may start the guest.
	if v.state.Autostart {
		v.later(func(ctx context.Context) error { return v.from.vm.SetAutostart(ctx, true) })
		if err := v.from.vm.SetAutostart(ctx, false); err != nil {
			return err
		}
	}
	v.guard(ctx)
	if err := v.keep(); err != nil {
		return err
	}
	v.step("start", "colod starts the guest")
	v.later(v.takeBack)
	if _, err := addPair(ctx, v.o.config, v.entry, "", false); err != nil {
		return err
	}
	if err := restartColod(ctx); err != nil {
		return err
	}
	return v.awaitGuest(ctx)
}

// guard has the VM's program ask colod before it starts the VM. Without that, the guest is protected all the same.
func (v *move) guard(ctx context.Context) {
	if v.from.vm == nil || v.state.Guarded {
		return
	}
	if err := v.from.vm.Guard(ctx, true); err != nil {
		v.step("guard", "do not start the old VM while colod runs the guest: nothing refuses that, because no hook could be set: %v", err)
		return
	}
	v.later(func(ctx context.Context) error { return v.from.vm.Guard(ctx, false) })
}

// tellOther puts the pair into the other host's configuration. That host waits for the guest then.
func (v *move) tellOther(ctx context.Context) error {
	v.step("describe", "node %s gets the description, and colod is restarted there", v.other.node)
	for _, d := range v.m.CDROMs {
		cd, err := d.OpenCD(ctx)
		if err != nil {
			return err
		}
		err = v.other.give(ctx, cd, d.Path)
		cd.Close()
		if err != nil {
			return err
		}
	}
	v.later(func(ctx context.Context) error {
		if _, err := v.other.config(ctx, "", "remove "+shellWord(v.m.Name)); err != nil {
			return fmt.Errorf("take the pair out of the configuration: %w", err)
		}
		return v.other.restart(ctx)
	})
	if _, err := v.other.config(ctx, v.entry, "add"+v.replace); err != nil {
		v.undo = nil // it was not added
		return err
	}
	return v.other.restart(ctx)
}

// shutDown lets the guest shut itself down. Nothing ends it.
func (v *move) shutDown(ctx context.Context) error {
	vm := v.from.vm
	if vm == nil {
		return nil
	}
	if !v.state.Off {
		v.step("shutdown", "%s shuts down", vm)
		interrupted := false
		v.later(func(ctx context.Context) error {
			if interrupted {
				v.step("back", "the guest was already asked to shut down: when it is off, it is started again")
				if err := vm.Shutdown(ctx, v.o.shutdown); err != nil {
					return err
				}
			}
			if s, err := vm.State(ctx); err != nil || !s.Off {
				return err
			}
			return vm.Start(ctx)
		})
		err := vm.Shutdown(ctx, v.o.shutdown)
		interrupted = ctx.Err() != nil
		if errors.Is(err, hypervisor.ErrStillRuns) {
			return fmt.Errorf("%w %s after the request to shut down: shut it down from inside, then run this command again. If it shuts down later, start it with %s", err, v.o.shutdown, vm.StartCommand())
		}
		if err != nil {
			return err
		}
	}
	text, err := vm.Description(ctx)
	if err == nil && text != v.text {
		err = fmt.Errorf("somebody has changed %s meanwhile: run this command again", vm)
	}
	return err
}

// copy copies the disks.
func (v *move) copy(ctx context.Context) error {
	for _, d := range slices.Concat(v.m.Disks, v.m.NVRAM) {
		if _, err := os.Stat(d.Source); err != nil && d.Wake != "" {
			words := strings.Fields(d.Wake)
			if _, err := program(ctx, nil, words[0], words[1:]...); err != nil {
				return err
			}
		}
	}
	v.step("copy", "copying %s", size(uint64(v.copied)))
	err := v.m.BeginCopies(ctx, func(d vmimport.Disk, share float64) {
		if v.json {
			v.slowly(map[string]any{"step": "copy", "doing": d.Doing, "source": d.Title(), "done": int64(share * float64(d.Size)), "total": d.Size})
			return
		}
		v.bar.show(d.Doing+" "+d.Title(), share, d.Size)
	})
	v.bar.end()
	if err == nil {
		v.later(func(context.Context) error { return v.m.Forget() }) // no guest has ever used them
	}
	return err
}

// keep makes the copies the disks of the guest. If the host fails before, the old VM goes on with its own, and the copies are out of date.
func (v *move) keep() error {
	err := v.m.KeepCopies()
	v.copies = map[string]os.FileInfo{}
	for _, d := range v.m.Disks {
		if err == nil {
			v.copies[d.Path], err = os.Stat(d.Path)
		}
	}
	return err
}

// takeBack takes the pair from colod on this node, unless its guest has run. Somebody may have written another configuration meanwhile, so
// that says nothing of the guest.
func (v *move) takeBack(ctx context.Context) error {
	cfg, err := config.LoadToExtend(v.o.config)
	described := err == nil && slices.ContainsFunc(cfg.Pairs, func(p config.Pair) bool { return p.Name == v.m.Name })
	if v.hasRun(ctx) {
		if !described {
			_, err = addPair(ctx, v.o.config, v.entry, "", false)
		}
		return errors.Join(errGuestRuns, err)
	}
	if p, _ := v.pairNow(ctx); p == nil && !described {
		return err // it was not added
	}
	if described {
		_, err = removePair(v.o.config, v.m.Name)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errGuestRuns, err) // colod may still start it
	}
	err = restartColod(ctx)
	if p, _ := v.pairNow(ctx); p == nil && !v.hasRun(ctx) {
		return err
	}
	_, bad := addPair(ctx, v.o.config, v.entry, "", false) // it has started in this moment
	return errors.Join(errGuestRuns, bad, restartColod(ctx))
}

// hasRun is whether the guest has used its copies.
func (v *move) hasRun(ctx context.Context) bool {
	if p, _ := v.pairNow(ctx); p != nil && p.VM != nil {
		return true
	}
	for _, d := range v.m.Disks {
		if _, err := vmimport.Inspect(ctx, d.Path, "qcow2"); err != nil { // such as one that a VM uses
			return true
		}
		st, err := os.Stat(d.Path)
		if was := v.copies[d.Path]; err == nil && was.Size() == st.Size() && was.ModTime().Equal(st.ModTime()) {
			continue
		}
		if err := d.SameAsCopy(ctx); err != nil {
			return true
		}
	}
	return false
}

// pairNow is what the daemon says of the new pair, nil if it does not know it.
func (v *move) pairNow(ctx context.Context) (*api.PairStatus, error) {
	st, err := v.fetchStatus(ctx, []string{v.m.Name})
	if err != nil {
		return nil, err
	}
	return &st.Pairs[0], nil
}

// awaitGuest waits until colod runs the guest.
func (v *move) awaitGuest(ctx context.Context) error {
	var last error
	asked := 0
	for end := time.Now().Add(guestStarts); time.Now().Before(end); {
		p, err := v.pairNow(ctx)
		switch {
		case err != nil:
			last = err
		case p.VM != nil && slices.Contains([]string{"solo", "syncing", "protected", "checkpointing"}, p.State):
			v.undo = nil
			v.step("runs", "colod runs the guest, which was off for %s", time.Since(v.since).Round(time.Second))
			return nil
		default:
			last = fmt.Errorf("colod does not start the guest: %s", p.Reason)
			if p.State != "stopped" && p.Loses == "" {
				break
			}
			// A pair of this name may have been there before, and was shut down. colod refuses the start while it is still looking at that.
			if asked++; asked > 3 {
				return last
			}
			if _, err := v.client().Do(ctx, v.m.Name, pair.OpStart, api.OpRequest{On: true}); err != nil {
				last = err
			}
		}
		if err := pause(ctx); err != nil {
			return err
		}
	}
	return last
}

// awaitProtection shows the way until the guest is protected. Nothing is taken back any more.
func (v *move) awaitProtection(ctx context.Context) error {
	if v.o.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, v.o.timeout)
		defer cancel()
	}
	clear := ""
	if isTerminal(v.err) && !v.json {
		clear = "\r\x1b[K"
	}
	shown := ""
	for {
		p, err := v.pairNow(ctx)
		if err == nil && p.Protected() {
			fmt.Fprint(v.err, clear)
			return v.showOutcome(p)
		}
		if err == nil {
			switch text := strings.Join(append([]string{pair.Word(p.State) + ": " + p.Reason}, copyLines(p)...), "; "); {
			case v.json:
				v.slowly(map[string]any{"step": "protect", "state": p.State, "reason": p.Reason, "disks": p.Disks, "memory": p.Memory})
			case clear != "":
				fmt.Fprint(v.err, clear, termsafe.Line(text))
			case p.State != shown:
				fmt.Fprintln(v.err, termsafe.Line(text))
			}
			shown = p.State
		}
		if err := pause(ctx); err != nil {
			fmt.Fprint(v.err, clear)
			return unfinished(err, "protect "+v.m.Name, v.o.timeout)
		}
	}
}

func pause(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(500 * time.Millisecond):
		return nil
	}
}

// step says what is done now.
func (v *move) step(name, format string, a ...any) {
	text := termsafe.Line(fmt.Sprintf(format, a...))
	if v.json {
		v.line(map[string]any{"step": name, "what": text})
		return
	}
	fmt.Fprintln(v.err, text)
}

// line writes one object of the stream that --json gives.
func (v *move) line(object any) { _ = json.NewEncoder(v.out).Encode(object) }

// slowly is line for what changes all the time.
func (v *move) slowly(object any) {
	if time.Since(v.bar.shown) >= time.Second {
		v.bar.shown = time.Now()
		v.line(object)
	}
}
