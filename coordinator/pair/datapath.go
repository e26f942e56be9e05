package pair

// dataPath tracks whether the VM's output can leave this host. It emits the actions Mute and Speak
// for the real data path (package proxy), and their results repeat the operation's number.
type dataPath struct {
	out *outbox

	muted bool // no output can leave
	// connected to the other host's data path; opens only with Released or TakeOver
	linked          bool
	muting, opening uint64 // operations whose results are awaited; 0 = none
}

// block stops all output of the VM. With letGo the VM is connected directly to its network instead.
func (p *dataPath) block(letGo bool) {
	p.muting, p.linked = p.out.newOp(), false
	p.out.emit(Mute{Op: p.muting, LetGo: letGo})
}

// open lets the VM's output reach clients without a secondary. h says what becomes of held output:
// Released is for a former primary, and TakeOver for a former secondary (action.go).
func (p *dataPath) open(h How) {
	p.opening = p.out.newOp()
	p.muted = false
	p.linked = false
	p.out.emit(Speak{Op: p.opening, How: h})
}
