package pair

import (
	"strings"
	"testing"
	"time"

	"colod/coordinator/pair/restart"
)

// wishFacts change a host that runs the VM unprotected under generation 5, and has just accepted a
// request for a reboot.
var wishFacts = map[string]func(*Machine){
	"no-wish":    func(m *Machine) { m.wish.Wish = restart.Wish{} },
	"awaited":    func(m *Machine) { m.wish.Stage = restart.Await },
	"cancelled":  func(m *Machine) { m.wish.Stage = restart.Cancelled },
	"stored":     func(m *Machine) { m.wish.Stage, m.wish.Why = restart.Cancelled, restart.Shutdown },
	"rollback":   func(m *Machine) { m.wish.Why = restart.Rollback + "s" },
	"choice":     func(m *Machine) { m.wish.Why = restart.Choice },
	"changes":    func(m *Machine) { m.wish.Changes = true },
	"forced":     func(m *Machine) { m.wish.Orderly = false },
	"taken-by-b": func(m *Machine) { m.wish.Host = "b" },
	"begun":      func(m *Machine) { m.wish.begun = m.wish.Rev },
	"was-due":    func(m *Machine) { m.wish.told = restart.View{Wish: m.wish.Wish, Phase: restart.Due} },
	"renewed":    func(m *Machine) { m.wish.Rev++ },
	"advanced":   func(m *Machine) { m.wish.advance() },

	"ended":     func(m *Machine) { m.owner.Record.Ended = true },
	"next":      func(m *Machine) { m.owner.Record.Generation++ },
	"marked":    func(m *Machine) { m.owner.Record.Reason = "to start again after " + m.wish.Why + "; stopped" },
	"deleted":   func(m *Machine) { m.owner.Record.Reason = "deleted" },
	"released":  func(m *Machine) { m.owner.Record.Reason = "released on a" },
	"b-named":   func(m *Machine) { m.owner.Record.Primary = "b" },
	"a-standby": func(m *Machine) { m.owner.Record.Secondary = "a" },
	"unread":    func(m *Machine) { m.owner.Known = false },
	"reread":    func(m *Machine) { m.owner.MustReread = true },
	"away":      func(m *Machine) { m.owner.WitnessDown = true },

	"stopped":    func(m *Machine) { m.state, m.role, m.qemu.id = Stopped, NoRole, 0 },
	"settled":    func(m *Machine) { m.stopped.settled = true },
	"recording":  func(m *Machine) { m.stopped.record = true },
	"awaiting":   func(m *Machine) { m.stopped.await = true },
	"restarting": func(m *Machine) { m.stopped.restart = restart.Reboot },
	"idle":       func(m *Machine) { m.state, m.role = Idle, NoRole },
	"held":       func(m *Machine) { m.idle.wait = waitHeld },
	"no-vm":      func(m *Machine) { m.qemu.id = 0 },
	"freeing":    func(m *Machine) { m.qemu.freeing = 1 },
	"grace":      func(m *Machine) { m.clock.set(timerGrace, time.Minute) },
	"quitting":   func(m *Machine) { m.quit = true },
	"host-ends":  func(m *Machine) { m.handover.on = true },
	"maintained": func(m *Machine) { m.maint.on = true },
	"drained":    func(m *Machine) { m.drain.on = true },
	"selecting":  func(m *Machine) { m.selection.step = selectNone + 1 },
	"bad-images": func(m *Machine) { m.disks.Files.Lost = "outdated" },
	"b-is-there": func(m *Machine) { m.peers.by["b"].status = &Status{} },
}

// findDue returns how long this host waits with the start.
func findDue(w *wishing) any {
	began, cfg := time.Hour, &w.m.cfg
	for w.m.clock.now = began; w.m.clock.now < 2*began; w.m.clock.now += time.Second {
		if _, isDue := w.chooseHost(); isDue {
			return map[time.Duration]string{0: "now", cfg.SwitchWait: "soon", 2 * cfg.SwitchWait: "later", cfg.TakeoverWait: "last"}[w.m.clock.now-began]
		}
	}
	return "never"
}

func overrideBy(a Ask) func(*wishing) any {
	return func(w *wishing) any { w.override(a); return w.isCancelled() }
}

// TestWishRules has, for each answer of a rule, the situations that give it, with commas between
// them.
func TestWishRules(t *testing.T) {
	const off = " stopped settled ended next marked"
	type answers map[any]string
	for name, rule := range map[string]struct {
		ask func(*wishing) any
		answers
	}{
		"is reported":      {func(w *wishing) any { return w.report() != nil }, answers{true: "", false: "no-wish"}},
		"its own shutdown": {overrideBy(Ask{Op: OpStop, Wished: true}), answers{false: ""}},
		"a deletion":       {overrideBy(Ask{Op: OpDelete}), answers{true: ", unread"}},
		"a release":        {overrideBy(Ask{Op: OpRelease}), answers{true: ""}},
		"outlives a boot": {func(w *wishing) any { w.noteBoot(); return w.IsOpen() }, answers{
			true: "changes, choice", false: ", changes awaited, choice b-named, choice a-standby, choice ended"}},
		"marks the end": {func(w *wishing) any { return w.markEnd(w.m.owner.Record.Reason) != w.m.owner.Record.Reason }, answers{
			true: "restarting", false: "restarting cancelled, restarting deleted, restarting released"}},
		"has a start": {func(w *wishing) any { return w.findStart() != "" }, answers{
			true: "ended, stopped settled, next stopped settled, rollback idle held no-vm",
			false: ", settled, ended next, ended taken-by-b, ended b-named, ended deleted, ended released, ended unread," +
				"idle held no-vm, rollback held no-vm, rollback idle no-vm, rollback idle held"}},
		"has images":          {func(w *wishing) any { return w.hasImages() }, answers{true: "stopped b-named next", false: "bad-images"}},
		"is chosen":           {func(w *wishing) any { return w.isChosen() }, answers{true: "choice ended", false: "choice"}},
		"lets a person start": {func(w *wishing) any { return w.refuseStart(Ask{}) }, answers{"": "no-wish"}},
		"is undecided": {func(w *wishing) any { return w.isUndecided() }, answers{
			true: "cancelled awaiting, cancelled ended marked", false: "awaiting, cancelled awaiting away"}},
		"is off": {func(w *wishing) any { return w.isOff() }, answers{
			true: "stored, stored next", false: "cancelled, stored ended, stored next next, stored next taken-by-b, stored next b-named"}},
		"stores a shutdown": {func(w *wishing) any { was := w.Rev; w.advance(); return w.Rev > was }, answers{
			true: "stopped recording away",
			false: "recording away, stopped away, stopped recording, stopped recording away ended, stopped recording away restarting," +
				"stored stopped recording away"}},
		"follows the record": {func(w *wishing) any { w.advance(); return w.Generation == 6 }, answers{
			true: "next, next b-named a-standby", false: "next unread"}},
		"is fulfilled": {func(w *wishing) any { w.advance(); return w.Stage == restart.Over }, answers{
			true: "was-due", false: "was-due renewed, was-due stopped settled, was-due ended next"}},
		"tells the others": {func(w *wishing) any {
			w.m.peers.toldGeneration = 0
			w.publishView()
			return w.m.peers.toldGeneration != 0
		}, answers{
			true: "", false: "advanced"}},
		"tells its end": {func(w *wishing) any { w.advance(); return w.told.Phase }, answers{restart.None: "was-due no-wish"}},
		"presses the button": {func(w *wishing) any { was := w.press; w.advance(); return w.press > was }, answers{
			true: ", taken-by-b", false: "advanced, quitting, host-ends, grace, forced, no-vm, freeing"}},
		"begins a grace period": {func(w *wishing) any { w.advance(); return w.m.clock.isSet(timerGrace) }, answers{
			true: "rollback, forced", false: ", rollback taken-by-b"}},
		"ends at once": {func(w *wishing) any { w.advance(); return w.m.state == Stopped }, answers{true: "forced no-vm, rollback no-vm", false: "forced, no-vm"}},
		"wakes for the next press": {func(w *wishing) any { w.advance(); return w.m.clock.deadlines[timerWish] - w.m.clock.now }, answers{
			firstPressRepeat: "", time.Minute: "freeing"}},
		"amends the record": {func(w *wishing) any { w.amendRecord(); return w.m.owner.SwapOp != 0 }, answers{
			true: "stopped settled ended", false: "stopped settled, stopped settled ended away, stopped settled ended reread"}},
		"phase": {func(w *wishing) any { return w.buildView().Phase }, answers{
			restart.Unknown: "unread", restart.Off: "stopped restarting", restart.Late: "awaited grace",
			restart.Ending: ", stopped, restarting, awaited begun grace", restart.None: "no-wish grace, cancelled stopped restarting"}},
		"claims the start": {func(w *wishing) any { claims, _ := w.chooseHost(); return claims }, answers{
			true:  "selecting," + off + ", maintained" + off,
			false: ", no-wish selecting, quitting" + off + ", away" + off + ", drained" + off + ", choice taken-by-b" + off + ", rollback b-named" + off}},
		"starts": {findDue, answers{
			"now": off + ", rollback idle held no-vm", "soon": "choice taken-by-b b-is-there" + off, "later": "drained" + off,
			"last": "rollback b-named" + off, "never": "selecting" + off}},
	} {
		for want, situations := range rule.answers {
			for facts := range strings.SplitSeq(situations, ",") {
				h := newRunningHost()
				h.wish.Wish, h.owner.Record.Generation, h.cfg.TakeoverWait = makeReboot(5).View.Wish, 5, time.Minute
				for fact := range strings.FieldsSeq(facts) {
					wishFacts[fact](h.Machine)
				}
				if got := rule.ask(&h.wish); got != want {
					t.Errorf("%s, if %q: %v, want %v", name, facts, got, want)
				}
			}
		}
	}
}
