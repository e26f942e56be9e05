package driver

import (
	"context"
	"fmt"
	"path/filepath"

	"colod/coordinator/driver/console"
	"colod/coordinator/driver/crash"
	"colod/coordinator/driver/custody"
	"colod/coordinator/driver/session"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/host/machine"
	"colod/coordinator/pair"
	"colod/proxy"
	"colod/qmp"
)

// This file connects the driver with the parts that work for a VM but live in other packages, such
// as its console and its supervision. These parts do not import the driver, so they get functions
// from it.
//
// Terms and names from other files:
//   - Custody adopts a QEMU that runs the VM without colod, and releases a QEMU to run so again.
//     The notes store what the pair machine needs after a restart of colod.
//   - d.speaking says that this host has the primary.
//   - d.revived counts the crashed secondaries that a checkpoint has overwritten.

// openParts creates the parts, and gives each one what it needs of the driver. It returns the pair
// machine's first event.
func (d *Driver) openParts(o Options) pair.Start {
	save := func(job func()) { d.workers.disk.do(job) }
	d.sizes = machine.OpenSizes(machine.SizesOptions{
		VMConfig: d.cfg, Host: d.host, StateDir: d.stateDir, Log: d.log, Save: save, Disks: d.disks.Sizes,
		Changed: func() { d.loop.box.post(func() { d.sizes.Tell(d.say) }) },
	})
	d.Custody = custody.New(custody.Options{
		VMConfig: d.cfg, Host: d.host, Dir: d.state, StateDir: d.stateDir, VMDir: d.dir, Adopter: d.platform, Cards: d.cards, Log: d.log,
		QEMU: d.QEMU, Size: d.sizes.Next, Disks: d.disks.Layout, Record: d.LastRecord, Primary: d.speaking.Load, Ask: d.Ask,
	})
	attachable := func() console.QEMU {
		if h := d.qemu.Load(); h != nil {
			return h
		}
		return nil
	}
	d.Console = console.New(console.Options{
		VM: d.cfg.Name, Dir: d.dir, Screen: d.cfg.VM.Screen, Log: d.log, QEMU: attachable, Primary: func() bool { return d.Role() == pair.Primary },
		Input: func() { d.post(pair.Diverged{Reason: "console input"}) },
	})
	d.supervisor = o.Supervision
	d.supervision = o.Supervision.OfVM(supervise.VMOptions{
		VM: d.cfg.Name, Loop: func() { d.loop.call(func() {}) }, Data: func() { d.data.Stats() },
		Looks: d.checkGuest, Network: func() error { return d.cards.Look() },
		Outputs: d.outputs, Deaf: func(reason string) { d.post(pair.SecondaryDeaf{Reason: reason}) }, HeldBack: d.reportHeldBack,
		CheckStall: d.checkStall,
	})
	for _, card := range d.cards.Each() {
		card.IsWaitingForDisk = d.excuseSilence
	}
	d.Crashes = crash.New(crash.Options{
		VM: d.cfg.Name, Host: d.host, Dir: filepath.Join(d.state, "crashes"), Screen: d.cfg.VM.Screen, Log: d.log,
		Boots:   func() uint64 { return d.supervision.Guest.Boots.Load() + d.revived.Load() },
		Console: func(limit int64) ([]byte, error) { return console.End(d.dir, limit) },
	})
	d.Sessions.storage, d.Sessions.cards = d.disks.Disks, len(d.cfg.Cards())
	d.Sessions.streams = session.Streams{
		VMConfig: d.cfg, Dir: d.dir, Platform: d.platform, Identity: o.Identity, Network: bulkNetwork{o.Network, &d.place}, Relayed: d.stats.Relayed, Log: d.log,
		BeforeLoad: d.beforeLoad, BeforeRequest: d.awaitBegin, QEMU: func() qmp.Version { return d.qemu.Load().version() },
	}
	var start pair.Start
	d.notes, start = openNotes(notesOptions{
		Dir: d.state, Log: d.log, Save: save, Post: d.post, Witness: func() string { return d.witness.ID() },
	}, o.Boot)
	return start
}

// outputs returns, for each network card, the counters of the two copies' output. From them, the
// supervision detects a secondary that has stopped sending.
func (d *Driver) outputs() []supervise.CardOutputs {
	cards := d.cards.Each()
	all := make([]supervise.CardOutputs, len(cards))
	var counted []proxy.Stats
	for i, card := range cards {
		silences := d.stats.Silences()
		if len(cards) > 1 {
			silences = d.cards.Silences(i)
		}
		o := &all[i]
		o.Card, o.Boots = d.cards.Name(i), d.supervision.Guest.Boots.Load()
		if s := d.Sessions.shared.Load(); s != nil && s.Ctx.Err() == nil {
			if p := card.Stats(); p.Role == "primary" {
				// Silences counts the checkpoints at which the secondary had not matched the
				// primary's output. Heard counts the secondary's frames, and Said the primary's
				// frames that were released.
				o.Session, o.Silences, o.Heard, o.Said = s.Name, silences, p.Described, p.Agreed+p.Covered
				o.Unanswered, counted = p.Unanswered, append(counted, p)
			}
		}
	}
	if len(counted) == len(cards) {
		d.waits.takeOutputs(counted)
	}
	return all
}

// checkGuest is the supervision's check of the guest. It returns an error if the guest's watchdog
// has expired, if a backup has left the guest frozen, or if a guest agent that vm.agent demands
// does not answer. Only the primary's agent is asked, because a question to the secondary would be
// input that the primary does not get.
func (d *Driver) checkGuest(ctx context.Context) error {
	if h := d.qemu.Load(); h != nil && d.speaking.Load() && h.resized(ctx) {
		d.sizes.Found(h.size())
	}
	if err := d.supervision.Guest.Look(); err != nil {
		return err
	}
	if err := d.backups.Frozen(); err != nil {
		return supervise.Certain(err)
	}
	if a := d.Agent(); a != nil && !a.IsOptional() {
		return a.Ping(ctx)
	}
	// colod has no connection of its own to the agent. The configuration may name a socket at which
	// the agent can be asked.
	path := d.cfg.VM.AgentSocket()
	if path == "" || d.qemu.Load() == nil {
		return nil
	}
	if role := d.data.Stats().Role; role != "primary" && role != "solo" {
		return nil
	}
	if err := supervise.AskAgent(ctx, path); err != nil {
		return fmt.Errorf("the guest agent does not answer: %w", err)
	}
	return nil
}
