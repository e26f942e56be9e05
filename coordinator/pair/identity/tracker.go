package identity

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"colod/internal/vmid"
)

// An epoch is here a period in which one host wrote the VM's disks, alone or with one secondary. A
// history lists the epochs whose writes a host's disks have, and its head is the newest one
// (history.go). The mark is the summary of that history in the ownership record's reason (mark.go).
// Unheard writes were made while the VM's output was blocked, so no client saw them (image.go). To
// yield is to give the VM back to the other host after a failed start (yield.go).

// Options describe one run of colod for one VM.
type Options struct {
	VM string // the VM's name
	// Self is this machine. Without an installation the tracker writes no marks, sends no reports,
	// and objects to nothing. Tests use that to check the rules that need no identities.
	Self     Machine
	Run      uint64  // identifies this run of colod; random, and not 0
	HasDisks bool    // without disks, no history is worth keeping
	Saved    History // the history that the previous run saved
	IDFile   string  // the file that holds the installation's ID, for messages
	// LacksWrites reports whether the last secondary's host may lack a write that the VM has
	// completed here. It must not block, and may be nil.
	LacksWrites func() bool
}

// Tracker keeps the history of this host's copy of a VM's disks, and the last reports of the other
// hosts. The pair machine feeds it. The caller that runs the pair machine saves each new Report, on
// the same goroutine, and then calls NoteSaved.
//
// This file has the methods that change the state. verdict.go and yield.go have the decisions that
// follow from it.
type Tracker struct {
	Options
	history History
	images  *Images            // of this host; nil while they are not known
	report  *Report            // history and images, as Report last returned them
	saved   Epoch              // the head that is safely on the disk
	peers   map[string]*Report // the last report of each host, even of a lost one

	vm *vmid.VMIdentity // nil while it is not known

	record Record // the newest ownership record
	mark   *mark  // the mark of that record; nil if it has none
	heir   uint64 // generation in which this host's disks were known to be current

	open    bool   // the head began in this run, and no other host can have it
	pending Epoch  // an epoch that a record proposes, and that has not begun yet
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

// Report returns the report to send to the other hosts and to save. The pointer changes whenever
// the content does.
func (t *Tracker) Report() *Report {
	if !t.isOff() && (t.report == nil || t.report.Images != t.images || t.report.Heir != t.heir || !t.report.Equals(&t.history)) {
		t.report = &Report{Installation: t.Self.Installation, History: t.history, Images: t.images, Heir: t.heir}
	}
	return t.report
}

// NoteSaved registers that r is on the disk, and will survive a power cut.
func (t *Tracker) NoteSaved(r *Report) { t.saved = r.Head() }

// NoteImages registers the records of this host's images. The caller must not change them
// afterwards.
func (t *Tracker) NoteImages(images *Images) { t.images = images }

// NoteVM registers the VM's identity, which can come late, and can change.
func (t *Tracker) NoteVM(vm *vmid.VMIdentity) { t.vm = vm }

// NoteHeir registers for which generation this host's disks are current as a secondary's.
func (t *Tracker) NoteHeir(generation uint64) { t.heir = generation }

// NoteReplaced registers machines whose names other installations have taken.
func (t *Tracker) NoteReplaced(machines ...Machine) {
	t.history.Replaced = addMissing(t.history.Replaced, maxReplaced, machines...)
}

// Hear stores another host's report. nil makes it forget the last one.
func (t *Tracker) Hear(host string, r *Report) {
	if r == nil || t.isOff() {
		delete(t.peers, host)
		return
	}
	t.peers[host] = r
}

// Observe stores the newest ownership record, and adds what its mark proves to the history.
func (t *Tracker) Observe(r Record) {
	if r == t.record || t.isOff() {
		return
	}
	t.record, t.mark = r, parseMark(r)
	if r.Primary != t.Self.Name {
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

// Write describes the circumstances in which an ownership record is written.
type Write struct {
	Overrules bool   // a person has chosen the disks here, or a new VM, against the present record
	HasQEMU   bool   // this host has a QEMU of the VM
	Yield     *Yield // for a record that names another host
}

// Stamp returns the mark for the ownership record next, which is to replace the newest record. It
// also makes the epoch that begins with next, and registers the hosts that next names.
func (t *Tracker) Stamp(next Record, w Write) string {
	switch {
	case t.isOff():
		return ""
	case next.Primary != t.Self.Name: // the VM is given back, and its host knows its own history
		return formatMark(&mark{Generation: next.Generation, Yield: w.Yield, Replaced: t.history.Replaced})
	case !w.Overrules:
		t.catchUp()
		t.notePredecessor(w.HasQEMU)
	}
	// Two hosts that share the disks begin a new epoch together, so that a backup from before
	// cannot pass for their disks. A record with a secondary is written only after the history is
	// saved, so its mark need not list an older epoch.
	shares, savesWork := next.Secondary != "" && t.open, t.saved == t.history.Head()
	if shares {
		t.history.Epochs = addMissing(t.history.Epochs, maxEpochs, t.makeEpoch(next.Generation))
	}
	// Writes that were still on their way when the primary ended count as unheard ones. That
	// happens after colod shutdown --now. colod cannot wait for them, because QEMU ends the state
	// stream first, which the other host would take for a failure.
	endsHere := next.Ended && !t.record.Ended && t.record.Primary == t.Self.Name
	if endsHere && t.LacksWrites != nil && t.LacksWrites() {
		t.Cut()
		t.End()
	}
	// If the VM ends with unheard writes, the record gets an epoch for them, so that no other host
	// counts as having the VM's last state.
	if next.Secondary != "" || next.Ended && t.history.Unheard == "" {
		t.open, t.pending = false, ""
	} else if !t.open && t.pending == "" {
		t.pending = t.makeEpoch(next.Generation)
	}
	t.history.VM = cmp.Or(t.vm.String(), t.history.VM)
	t.enroll(Holder{t.Self, t.history.Head()})
	if r := t.peers[next.Secondary]; r != nil {
		t.enroll(Holder{Machine{next.Secondary, r.Installation}, t.history.Head()})
	} else if next.Secondary != "" { // without a report, nothing shows that the machine is another one
		t.history.setHolder(Holder{Machine{next.Secondary, t.history.FindInstallation(next.Secondary)}, t.history.Head()})
	}

	m := &mark{Generation: next.Generation, Run: t.Run, Over: t.over, History: t.history}
	m.GivenUp, m.Unheard = nil, "" // the record does not need these fields
	if m.Epochs = t.listTail(); shares && savesWork {
		m.Parent, m.Epochs = m.Epochs[0], m.Epochs[1:]
	}
	// The person was warned only of the epochs that the overruled record knows. Any other epoch is
	// not dropped, so a host that has one gets no copy until an operator chooses.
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

// listTail returns the epochs from the last saved one on. After a power cut, this host's head is
// one of them, no matter which later saves were lost.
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

// enroll registers which machine has the disks under a host name. Any other installation with that
// name counts as replaced from then on.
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

// notePredecessor remembers from which run with this host's name the VM is taken. That run has
// normally ended. If it is alive on another machine, mark.Over shows it that no person has chosen
// this machine.
func (t *Tracker) notePredecessor(hasQEMU bool) {
	switch m := t.mark; {
	case m == nil || m.Run == t.Run || t.record.Primary != t.Self.Name:
	case hasQEMU:
		t.over = m.Over
	default:
		t.over = m.Run
	}
}

// catchUp adds the epochs that the disks here must have according to the newest record. The saved
// history may lack them after a crash.
func (t *Tracker) catchUp() {
	m, h := t.mark, &t.history
	switch {
	case m == nil || t.open || m.Head() == "" || m.Head() == t.pending || slices.Contains(h.Epochs, m.Head()):
		return
	case t.record.Secondary == t.Self.Name:
		if t.Follow(); h.Head() == m.Head() {
			return
		}
	case t.record.Primary == t.Self.Name && (h.Head() == "" || slices.Contains(m.Epochs, h.Head())):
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
	if t.record.Secondary != t.Self.Name {
		return
	}
	t.open, t.pending, t.named = false, "", t.record.Generation
	if r := t.peers[t.record.Primary]; r != nil && t.mark != nil && r.Head() == t.mark.Head() {
		replaced := t.history.Replaced
		t.history = r.History
		t.history.Unheard = "" // those writes are the primary's
		t.NoteReplaced(replaced...)
	}
}

// BeginAlone begins an epoch that only this host has, unless one is open already. Call it before
// the disks here get a write that no other host gets.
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

// Cut marks the following writes as unheard. Call it when replication ends while the VM keeps
// running with its output blocked.
func (t *Tracker) Cut() {
	if t.HasDisks && !t.open && !t.isOff() && t.history.Head() != "" {
		t.history.Unheard = max(t.history.Unheard, Cut)
	}
}

// End registers that this host shuts the VM down for good. That matters only after unheard writes.
func (t *Tracker) End() {
	if t.history.Unheard != "" {
		t.history.Unheard = Ended
	}
}

// Doubt registers that the images here may have been restored to an older state before the present
// epoch.
func (t *Tracker) Doubt() { t.history.Doubted = t.history.Head().Generation() }

// Leave is called when this host no longer has the VM, and is not about to start it.
func (t *Tracker) Leave() { t.open, t.pending, t.named = false, "", 0 }

// Prevail gives up the writes that only other hosts have, because a person has chosen the disks
// here.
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
