package identity

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"colod/internal/vmid"
)

// Options describe one run of colod for one VM.
type Options struct {
	Pair string
	// Self is this machine. Without an installation the tracker behaves as an earlier release
	// does: it writes no marks, sends no reports, and objects to nothing.
	Self     Machine
	Run      uint64  // random, and not 0
	HasDisks bool    // without any, no history is worth keeping
	Saved    History // by the previous run
	IDFile   string  // where the installation is kept, for messages
}

// Tracker keeps the history of this host's copy of a VM's disks, and what it knows of the others.
// The pair's state machine feeds it. Whoever runs the machine saves each new Report, on the same
// goroutine, and then calls NoteSaved.
type Tracker struct {
	Options
	history History
	images  *Images            // of this host; nil while they are not known
	report  *Report            // of both, as it was last asked for
	saved   Epoch              // the head that is safely on the disk
	peers   map[string]*Report // the last one of each host, also of one that is lost since

	vm *vmid.VMIdentity // nil while it is not known

	record Record // the newest one
	mark   *mark  // of that record
	heir   uint64 // generation in which this host's disks were known to be current

	open    bool   // the head began in this run, and no other host can have it
	pending Epoch  // proposed in a record, and not begun yet
	made    uint64 // how many epochs this run has made
	named   uint64 // the last generation that is known to name this run; 0 = none yet
	over    uint64 // see mark.Over
}

// New returns a tracker.
func New(o Options) *Tracker {
	t := &Tracker{Options: o, history: o.Saved, saved: o.Saved.Head(), peers: map[string]*Report{}}
	t.Report()
	return t
}

func (t *Tracker) isOff() bool { return t.Self.Installation == "" }

// Report returns what is sent to the other hosts, and saved. The pointer changes with the content.
func (t *Tracker) Report() *Report {
	if !t.isOff() && (t.report == nil || t.report.Images != t.images || t.report.Heir != t.heir || !t.report.Equals(&t.history)) {
		t.report = &Report{Installation: t.Self.Installation, History: t.history, Images: t.images, Heir: t.heir}
	}
	return t.report
}

// NoteSaved registers that r will survive a power cut.
func (t *Tracker) NoteSaved(r *Report) { t.saved = r.Head() }

// NoteImages registers the records of the images here, which are not changed afterwards.
func (t *Tracker) NoteImages(images *Images) { t.images = images }

// NoteVM registers the VM's identity, which can come late, and can change.
func (t *Tracker) NoteVM(vm *vmid.VMIdentity) { t.vm = vm }

// NoteHeir registers for which generation this host's disks are current as a secondary's.
func (t *Tracker) NoteHeir(generation uint64) { t.heir = generation }

// NoteReplaced registers machines whose names other installations have taken.
func (t *Tracker) NoteReplaced(machines ...Machine) {
	t.history.Replaced = addMissing(t.history.Replaced, maxReplaced, machines...)
}

// Hear stores another host's report; nil is that of an earlier release.
func (t *Tracker) Hear(host string, r *Report) {
	if r == nil || t.isOff() {
		delete(t.peers, host)
		return
	}
	t.peers[host] = r
}

// Observe stores the newest record.
func (t *Tracker) Observe(r Record) {
	if r == t.record || t.isOff() {
		return
	}
	t.record, t.mark = r, parseMark(r)
	if r.Speaker != t.Self.Name {
		t.over = 0
	}
	if t.mark == nil {
		t.history.Floor = max(t.history.Floor, r.Generation, t.history.Head().Generation())
		return
	}
	t.NoteReplaced(t.mark.Replaced...)
	if t.TakesYield() && checkToken(string(t.mark.Yield.Void)) == nil {
		t.history.Dropped = addMissing(t.history.Dropped, maxDropped, t.mark.Yield.Void)
	}
	if t.mark.Run == t.Run { // a person's decision counts once the record has it
		t.named = r.Generation
		t.history.Dropped = addMissing(t.history.Dropped, maxDropped, t.mark.Dropped...)
		if r.Ended && t.pending != "" && t.pending == t.mark.Head() {
			t.beginPending()
		}
	}
}

// Write describes the circumstances in which a record is written.
type Write struct {
	Overrules bool // a person has chosen the disks here, or a new VM, against the present record
	HasVM     bool
	Yield     *Yield // for a record that names another host
}

// Stamp returns the mark for next, which is to replace the newest record.
func (t *Tracker) Stamp(next Record, w Write) string {
	switch {
	case t.isOff():
		return ""
	case next.Speaker != t.Self.Name: // the VM is given back, and its host knows its own history
		return formatMark(&mark{Generation: next.Generation, Yield: w.Yield, History: History{Replaced: t.history.Replaced}})
	case !w.Overrules:
		t.catchUp()
		t.notePredecessor(w.HasVM)
	}
	// Both hosts write a new epoch together, so a backup from before cannot pass for its disks.
	// A record with a secondary is written only after the notes, so it need not list an older one.
	shares, savesWork := next.Standby != "" && t.open, t.saved == t.history.Head()
	if shares {
		t.history.Epochs = addMissing(t.history.Epochs, maxEpochs, t.makeEpoch(next.Generation))
	}
	// The record of an end has the writes since a cut as an epoch, so no other host has the last state.
	if next.Standby != "" || next.Ended && t.history.Unheard == "" {
		t.open, t.pending = false, ""
	} else if !t.open && t.pending == "" {
		t.pending = t.makeEpoch(next.Generation)
	}
	t.history.VM = cmp.Or(t.vm.String(), t.history.VM)
	t.enroll(Holder{t.Self, t.history.Head()})
	if r := t.peers[next.Standby]; r != nil {
		t.enroll(Holder{Machine{next.Standby, r.Installation}, t.history.Head()})
	} else if next.Standby != "" { // an earlier release, which keeps no history
		t.history.setHolder(Holder{Machine: Machine{next.Standby, t.history.findHolder(next.Standby).Installation}})
		t.history.Floor = max(t.history.Floor, next.Generation, t.history.Head().Generation())
	}

	m := &mark{Generation: next.Generation, Run: t.Run, Over: t.over, History: t.history}
	m.GivenUp, m.Unheard = nil, "" // the record has no need for them
	if m.Epochs = t.listTail(); shares && savesWork {
		m.Parent, m.Epochs = m.Epochs[0], m.Epochs[1:]
	}
	if w.Overrules && t.mark != nil {
		m.Dropped = addMissing(m.Dropped, maxDropped, t.listForeignEpochs()...)
	}
	return formatMark(m)
}

func (t *Tracker) makeEpoch(generation uint64) Epoch {
	t.made++
	// The numbers keep growing if a new witness begins again with generation 1.
	generation = max(generation, t.history.Head().Generation()+1, t.history.Floor+1)
	const spread = 0x9e3779b97f4a7c15 // odd, so the epochs of one run all differ
	return Epoch(fmt.Sprintf("%d.%s", generation, strconv.FormatUint(t.Run+t.made*spread, 36)))
}

// listTail returns the epochs from the saved one on. After a power cut, this host's head is one of
// them, whichever notes were lost.
func (t *Tracker) listTail() []Epoch {
	all := t.history.Epochs
	later := addMissing(all[slices.Index(all, t.saved)+1:], maxTail-1, t.pending)
	return append([]Epoch{t.saved}, later...)
}

// listForeignEpochs returns the epochs that the newest record knows and this history lacks.
func (t *Tracker) listForeignEpochs() []Epoch {
	all := slices.Clone(t.mark.Dropped)
	for _, o := range t.mark.Holders {
		all = append(all, o.Epoch)
	}
	return slices.DeleteFunc(append(all, t.mark.Epochs...), t.history.contains)
}

// enroll registers who has the disks under a name. That replaces any other installation.
func (t *Tracker) enroll(o Holder) {
	former := []Holder{t.history.findHolder(o.Name)}
	if t.mark != nil {
		former = append(former, t.mark.findHolder(o.Name))
	}
	for _, was := range former {
		if was.Installation != "" && was.Installation != o.Installation {
			t.NoteReplaced(was.Machine)
		}
	}
	t.history.setHolder(o)
}

// notePredecessor remembers from which run of this name the VM is taken. That run has normally
// ended. If it is alive on another machine, it learns from Over that no person has chosen this one.
func (t *Tracker) notePredecessor(hasVM bool) {
	switch m := t.mark; {
	case m == nil || m.Run == t.Run || t.record.Speaker != t.Self.Name:
	case hasVM:
		t.over = m.Over
	default:
		t.over = m.Run
	}
}

// catchUp adds the epochs that the newest record proves the disks here to have. Their notes may
// have been lost in a crash.
func (t *Tracker) catchUp() {
	m, h := t.mark, &t.history
	switch {
	case m == nil || t.open || m.Head() == "" || m.Head() == t.pending || slices.Contains(h.Epochs, m.Head()):
		return
	case t.record.Standby == t.Self.Name:
		if t.Follow(); h.Head() == m.Head() {
			return
		}
	case t.record.Speaker == t.Self.Name && (h.Head() == "" || slices.Contains(m.Epochs, h.Head())):
	case t.wasOldSecondary() && t.HasLastState():
	default:
		return
	}
	h.Epochs = addMissing(addMissing(h.Epochs, maxEpochs, m.Parent), maxEpochs, m.Epochs...)
	h.Dropped = addMissing(h.Dropped, maxDropped, m.Dropped...)
	h.Floor, h.Doubted, h.Unheard = max(h.Floor, m.Floor), max(h.Doubted, m.Doubted), ""
	for _, o := range m.Holders {
		h.setHolder(o)
	}
}

// Follow takes the primary's history, if the newest record names this host as its secondary.
func (t *Tracker) Follow() {
	if t.record.Standby != t.Self.Name {
		return
	}
	t.open, t.pending, t.named = false, "", t.record.Generation
	if r := t.peers[t.record.Speaker]; r != nil && t.mark != nil && r.Head() == t.mark.Head() {
		replaced := t.history.Replaced
		t.history = r.History
		t.history.Unheard = "" // those writes are the primary's
		t.NoteReplaced(replaced...)
	}
}

// BeginAlone is called before the disks here get a write that no other host gets.
func (t *Tracker) BeginAlone() {
	if t.open || t.isOff() {
		return
	}
	t.catchUp()
	if t.pending == "" {
		t.pending = t.makeEpoch(t.record.Generation + 1)
	}
	t.beginPending()
	t.open = true
}

func (t *Tracker) beginPending() {
	t.history.Epochs = addMissing(t.history.Epochs, maxEpochs, t.pending)
	t.pending, t.history.Unheard = "", ""
}

// Cut is called when replication ends under a running VM whose output stays blocked.
func (t *Tracker) Cut() {
	if t.HasDisks && !t.open && !t.isOff() && t.history.Head() != "" {
		t.history.Unheard = max(t.history.Unheard, Cut)
	}
}

// End is called when this host ends the VM for good.
func (t *Tracker) End() {
	if t.history.Unheard != "" {
		t.history.Unheard = Ended
	}
}

// Doubt registers that the images here may have been set back before the present epoch.
func (t *Tracker) Doubt() { t.history.Doubted = t.history.Head().Generation() }

// Leave is called when this host no longer has the VM, and is not about to start it.
func (t *Tracker) Leave() { t.open, t.pending, t.named = false, "", 0 }

// Prevail gives up the writes that only other hosts have, as a person has decided.
func (t *Tracker) Prevail() {
	ahead := t.listAhead()
	for _, host := range slices.Sorted(maps.Keys(t.peers)) {
		if head := t.peers[host].Head(); slices.Contains(ahead, host) || slices.Contains(t.history.Dropped, head) {
			t.history.Dropped = addMissing(t.history.Dropped, maxDropped, head)
			t.history.GivenUp = addMissing(t.history.GivenUp, maxDropped, head)
		}
	}
}

// Forget drops the history of a VM that was deleted.
func (t *Tracker) Forget() {
	t.history, t.saved = History{Replaced: t.history.Replaced}, ""
	clear(t.peers)
}
