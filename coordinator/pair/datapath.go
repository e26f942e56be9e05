package pair

// dataPath tracks whether the guest's output can leave this node.
type dataPath struct {
	out *outbox

	muted           bool   // no output can leave
	linked          bool   // it is connected to the other node's, and opens only with Released or TakeOver
	muting, opening uint64 // operations whose results are awaited; 0 = none
}

// block stops all output of the guest. With letGo the guest gets its own network instead.
func (p *dataPath) block(letGo bool) {
	p.muting, p.linked = p.out.newOp(), false
	p.out.emit(Mute{Op: p.muting, LetGo: letGo})
}

// open lets the guest's output reach clients without a secondary.
func (p *dataPath) open(h How) {
	p.opening = p.out.newOp()
	p.muted = false
	p.linked = false
	p.out.emit(Speak{Op: p.opening, How: h})
}
