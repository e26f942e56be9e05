package roster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/preflight"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/internal/util/bounded"
	"colod/internal/util/coarse"
	"colod/qmp"
)

// This file takes back settings with which a VM does not start. The VM gets the machine with which
// it last started on this host (statedir.WorkingMachine). Keys that the hosts have in common are
// changed back in the site's description, so that the secondary gets the same machine. A failed
// value that only this host's file decides is "held back": resolve replaces it by the working
// value, on this host alone.
//
// The description is the data that all hosts of the site share, and its settings override their
// files. An entry is a VM's configuration with these settings.

const (
	watchEvery = 500 * time.Millisecond
	// undoAgain is the time before a failed undo is retried. The witness or a missing file may be
	// back by then.
	undoAgain = 10 * time.Second
)

// watchStarts undoes the settings of VMs that fail to start while no command waits for the start,
// as after a power cut. It runs until the daemon ends.
func (r *Roster) watchStarts() {
	tried := map[string]time.Time{}
	for bounded.Sleep(r.ctx, coarse.Shorten(watchEvery)) == nil {
		maps.DeleteFunc(tried, func(_ string, at time.Time) bool { return time.Since(at) > undoAgain })
		for _, d := range r.Drivers() {
			if tried[d.Name()].IsZero() && findStartFailure(d) != "" {
				tried[d.Name()] = time.Now()
				r.RecoverStart(r.ctx, d)
			}
		}
		for _, p := range r.listIdleConfigs() {
			if tried[p.Name].IsZero() {
				tried[p.Name] = time.Now()
				r.undoBridges(p)
			}
		}
	}
}

// BridgeWait is how long a stopped VM waits for a new bridge before it goes back to its former
// bridge. A host that is booting may make the bridge late. Tests shorten it.
var BridgeWait = 30 * time.Second

// undoBridges holds back the new bridges in the file's entry of a VM that has had no driver since
// colod started. It changes no setting, because the other host may be running the VM.
func (r *Roster) undoBridges(p *config.Pair) {
	r.mu.RLock()
	idle := r.findIdle(p.Name)
	hasFailed := idle != nil && idle.why != beingReloaded
	hasWaited := hasFailed && time.Since(idle.since) > BridgeWait
	r.mu.RUnlock()
	// Act only after an attempt to make a driver has failed. A stopped VM first waits BridgeWait
	// for the bridge. A VM whose QEMU runs does not wait.
	if _, alive := qmp.RegisteredTaps(platform.VMDir(r.cfg.RunDir, p.Name)); !hasFailed || !alive && !hasWaited {
		return
	}
	working, values, held := statedir.ReadWorking(r.cfg.StateDir, p.Name), p.ListValues(), false
	_, own := r.site.Look()
	working.Failed, working.Why = cloneMap(working.Failed), r.explainIdle(p.Name)
	for key, old := range working.ListChanged(p) {
		// Hold a bridge back only if the file alone has changed it, and the former bridge is
		// usable.
		if strings.HasSuffix(key, ".bridge") && !own.Description.HasSetting(p.Name, key) && preflight.CheckBridge(old) == nil {
			working.Failed[key], held = values[key], true
		}
	}
	if !held {
		return
	}
	if err := statedir.WriteWorking(r.cfg.StateDir, p.Name, working); err != nil {
		r.log.Warn().Err(err).Str("pair", p.Name).Msg("the VM cannot go back to its last working bridge")
	}
	r.Apply(0)
}

// hasWorkingCards reports whether an entry has the network cards with which its QEMU was started.
func (r *Roster) hasWorkingCards(p *config.Pair) bool {
	m := statedir.ReadWorking(r.cfg.StateDir, p.Name)
	return m.Values != nil && !slices.ContainsFunc(slices.Collect(maps.Keys(m.ListChanged(p))), func(key string) bool { return strings.HasPrefix(key, "network") })
}

// findStartFailure returns why a driver's QEMU does not start, or "".
func findStartFailure(d *driver.Driver) string {
	why, _ := readStartFailure(d)
	return why
}

// readStartFailure is findStartFailure, and also returns the kind of failure.
func readStartFailure(d *driver.Driver) (why string, cause pair.Cause) {
	if d.Role() != pair.Primary || d.QEMU() != nil {
		return "", pair.CauseOther
	}
	st, _ := d.Status()
	if cause = pair.Cause(st.Cause); !cause.IsStartFailure() {
		return "", pair.CauseOther
	}
	return pair.TrimCannotStart(st.Reason), cause
}

// lockStart takes the lock that keeps a VM's start and the undo of its settings from running at
// once.
func (r *Roster) lockStart(name string) (unlock func()) {
	mu, _ := r.starting.LoadOrStore(name, new(sync.Mutex))
	mu.(*sync.Mutex).Lock()
	return mu.(*sync.Mutex).Unlock
}

// RecoverStart gives a VM its last working settings after the driver d has failed to start it. It
// returns the driver that has replaced d, or nil.
func (r *Roster) RecoverStart(ctx context.Context, d *driver.Driver) *driver.Driver {
	name := d.Name()
	defer r.lockStart(name)()
	switch why, cause := readStartFailure(d); {
	case why == "" || r.Driver(name) != d:
		// No start has failed, or d was replaced while this call waited for the lock.
	case cause == pair.CauseUnusableImage:
		// Other settings would not help, but Apply may give the disk the size that its image has.
		r.Apply(SettleWait)
	default:
		if err := r.undo(ctx, d.Config(), why); err != nil && !errors.Is(err, errNothingToUndo) {
			r.log.Warn().Err(err).Str("pair", name).Msg("the VM cannot go back to its last working settings")
		}
	}
	if next := r.Driver(name); next != d {
		r.awaitDriver(ctx, name)
		return next
	}
	return nil
}

var errNothingToUndo = errors.New("the VM has no other settings that have worked")

// undo replaces the settings of failed, an entry with which the VM does not start, by the last
// working values. No host runs the VM, and the caller holds lockStart.
func (r *Roster) undo(ctx context.Context, failed *config.Pair, cause string) error {
	name, m := failed.Name, statedir.ReadWorking(r.cfg.StateDir, failed.Name)
	if m.Values == nil || failed.VM.Adopt {
		return errNothingToUndo
	}
	_, own := r.site.Look()
	// changed has the working value of each key that differs, and tried has the values that failed.
	// reverted becomes the entry to which the VM goes back.
	changed, tried, reverted := m.ListChanged(failed), failed.ListValues(), *failed
	var undoneTexts []string
	for _, key := range slices.Sorted(maps.Keys(changed)) {
		if err := reverted.SetValue(key, changed[key]); err != nil {
			return err
		}
		undoneTexts = append(undoneTexts, formatSetting(key, tried[key]))
	}
	// An added disk is taken back only while it is empty, because the VM may have used it on
	// another host.
	added, _ := site.ListAddedDisks(own.Description, failed)
	for i := len(failed.Disks) - 1; i >= m.Disks && slices.Contains(added, i); i-- {
		if blank, _ := machine.Disks(failed, r.cfg.StateDir).Disks[i].Blank(); !blank {
			break
		}
		reverted.Disks, undoneTexts = reverted.Disks[:i], append(undoneTexts, fmt.Sprintf("the new disk %d", i))
	}
	// Take back the last network cards, if a command has added them since the last working start.
	var newCards []string
	for i := len(failed.Networks) - 1; i > 0; i-- {
		key := fmt.Sprintf("networks[%d].tap", i)
		if m.Values[key] != "" || !own.Description.HasSetting(name, key) {
			break
		}
		reverted.Networks, newCards, undoneTexts = reverted.Networks[:i], append(newCards, key), append(undoneTexts, fmt.Sprintf("the new network card %d", i))
	}
	if len(undoneTexts) == 0 {
		return errNothingToUndo
	}
	if err := preflight.FindFault(r.checkMachine(ctx, &reverted)); err != nil {
		return err // the old machine fails too, and the new settings may be meant to fix that
	}
	text := describeUndo(undoneTexts, cause)
	var ownKeys []string
	err := r.commitSite(ctx, site.Edit{By: site.UndoAuthor, Do: func(h *site.Host, c *site.Change) error {
		if now, _, _ := r.resolveVM(h, c.Description, name); now == nil || !maps.Equal(m.ListChanged(now), changed) || len(now.Disks) != len(failed.Disks) {
			return errNothingToUndo // the settings have changed since the failed start
		}
		ownKeys = h.Undo(c, name, changed)
		for i := len(reverted.Disks); i < len(failed.Disks); i++ {
			c.UndoDisk(name, i)
		}
		for _, key := range newCards {
			c.UndoCard(name, key)
		}
		c.NoteUndone(name, text)
		return nil
	}})
	if err == nil && len(ownKeys) > 0 {
		m.Failed, m.Why = cloneMap(m.Failed), cause
		for _, key := range ownKeys {
			m.Failed[key] = tried[key]
		}
		err = statedir.WriteWorking(r.cfg.StateDir, name, m)
	}
	if err != nil {
		return err
	}
	r.log.Error().Str("pair", name).Msg(text)
	r.askAllHosts(r.ctx, site.Exchange{Apply: true})
	return nil
}

func cloneMap(m map[string]string) map[string]string {
	out := map[string]string{}
	maps.Copy(out, m)
	return out
}

// formatSetting returns KEY=VALUE for a message. It leaves out values that may hold a password.
func formatSetting(key, value string) string {
	if key == "vm.env" || key == "vm.args" || key == "vm.append" {
		return "the new " + key
	}
	return key + "=" + value
}

func describeUndo(settings []string, cause string) string {
	return fmt.Sprintf("the VM did not start with %s, so it has its last working settings again: %s", strings.Join(settings, ", "), cause)
}

// resolve is site.Host.Resolve, but holds back the values of this host's file with which a VM
// did not start. The view has the last working values instead, and held reports each one as a
// conflict.
func (r *Roster) resolve(h *site.Host, d site.Description) (v *site.View, held []api.ConfigChange) {
	v = h.Resolve(d)
	for i := range v.Config.Pairs {
		p := &v.Config.Pairs[i]
		m := statedir.ReadWorking(h.File.StateDir, p.Name)
		for _, key := range slices.Sorted(maps.Keys(m.Failed)) {
			// Nothing is held back if the file has another value by now, if a setting decides the
			// key, or if the entry refuses the working value. Otherwise SetValue has put that value
			// in.
			if p.ListValues()[key] != m.Failed[key] || d.HasSetting(p.Name, key) || p.SetValue(key, m.Values[key]) != nil {
				continue
			}
			if next := v.Next[p.Name]; next != nil {
				_ = next.SetValue(key, m.Values[key]) // p has accepted the value
			}
			held = append(held, api.ConfigChange{Pair: p.Name, Kind: api.ConfigConflict, Keys: []string{key}, Reason: fmt.Sprintf(
				"the VM did not start with %s of this file, and keeps the last working value: correct the file, and run colod reload (%s)", formatSetting(key, m.Failed[key]), m.Why)})
		}
	}
	return v, held
}

// forgetFailures forgets which entries and values have failed, so that a reload tries them again.
func (r *Roster) forgetFailures(file *config.Config) {
	clear(r.site.failed)
	for _, p := range file.Pairs {
		if m := statedir.ReadWorking(r.cfg.StateDir, p.Name); len(m.Failed) > 0 {
			m.Failed, m.Why = nil, ""
			if err := statedir.WriteWorking(r.cfg.StateDir, p.Name, m); err != nil {
				r.log.Warn().Err(err).Str("pair", p.Name).Msg("the VM keeps its last working settings")
			}
		}
	}
}

// keepSizes gives each disk of p that cannot have its configured size the size of its image. It
// returns a conflict for each such disk.
func keepSizes(p *config.Pair, stateDir string) (held []api.ConfigChange) {
	kept, problems := preflight.KeepSizes(p, statedir.ReadWorking(stateDir, p.Name).Values != nil)
	*p = *kept
	for _, problem := range problems {
		held = append(held, api.ConfigChange{Pair: p.Name, Kind: api.ConfigConflict, Keys: []string{problem.Key}, Reason: problem.Error()})
	}
	return held
}
