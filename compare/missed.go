package compare

import (
	"bytes"
	"regexp/syntax"
	"slices"
	"strings"
)

// A rule (Tolerance in tolerance.go) names a value that may differ between the copies, such as a
// time. The rule misses that value, and so fails to hide the difference, if the copies' values
// differ in length, or if the compared range has only a part of the line. This file recognizes such
// a value, once for each divergence, so that blame.go does not take the divergence for a
// consequence of the rule. A window has both copies' bytes: mine are the primary's, and theirs the
// secondary's.

// isMissedValue reports whether the first difference in w that no rule covers lies in a value that
// one of the rules names.
func isMissedValue(all []Tolerance, rules []int, w *window) bool {
	d := run{to: w.from}
	for range maxRuns {
		for d.from = d.to; d.from < w.to && w.mine[d.from] == w.theirs[d.from]; {
			d.from++
		}
		if d.from == w.to {
			break
		}
		for d.to = d.from; d.to < w.to && w.mine[d.to] != w.theirs[d.to]; {
			d.to++
		}
		if !slices.ContainsFunc(rules, func(r int) bool { return all[r].coversRun(w, d) }) {
			return slices.ContainsFunc(rules, func(r int) bool { return all[r].namesByte(w, d.from) })
		}
	}
	return false
}

// namesByte reports whether the byte at lies in the rule's value on both sides. One of the values
// may end right before that byte.
func (t *Tolerance) namesByte(w *window, at int) bool {
	lo, hi := max(0, at-maxLook), min(len(w.mine), at+maxLook)
	mine, theirs := w.mine[lo:hi], w.theirs[lo:hi]
	at -= lo
	if t.Pattern == nil {
		// A header's value has no known form, and other words in it can be an error message.
		name, _, hasName := bytes.Cut(mine[bytes.LastIndexByte(mine[:at], '\n')+1:at], []byte(":"))
		return hasName && strings.EqualFold(string(name), t.Header) && touchesNumber(mine, at) && touchesNumber(theirs, at)
	}
	tree, err := syntax.Parse(t.Pattern.String(), syntax.Perl)
	if err != nil {
		return false
	}
	prog, err := syntax.Compile(tree.Simplify())
	if err != nil {
		return false
	}
	m := newPartialMatcher(prog)
	return m.fits(mine, at, false) && m.fits(theirs, at, true) || m.fits(mine, at, true) && m.fits(theirs, at, false)
}

// touchesNumber reports whether the byte at, or the byte before it, is a digit.
func touchesNumber(b []byte, at int) bool { return isDigit(b[at]) || at > 0 && isDigit(b[at-1]) }

// partialMatcher runs a pattern on bytes that may lack the start or the end of a match, which
// package regexp cannot do.
type partialMatcher struct {
	prog *syntax.Prog
	// inGroup is set for the instructions of the pattern's group, including the two at its bounds.
	inGroup []bool
}

func newPartialMatcher(prog *syntax.Prog) *partialMatcher {
	const groupStart, groupEnd = 2, 3 // the arguments of the first group's InstCapture
	m := &partialMatcher{prog, make([]bool, len(prog.Inst))}
	var mark func(pc uint32)
	mark = func(pc uint32) {
		if m.inGroup[pc] {
			return
		}
		m.inGroup[pc] = true
		switch in := &prog.Inst[pc]; {
		case in.Op == syntax.InstCapture && in.Arg == groupEnd:
		case in.Op == syntax.InstAlt:
			mark(in.Arg)
			fallthrough
		default:
			mark(in.Out)
		}
	}
	for pc, in := range prog.Inst {
		if in.Op == syntax.InstCapture && in.Arg == groupStart {
			mark(uint32(pc))
		}
	}
	return m
}

// fits reports whether b can hold a part of a match whose group has the byte at. With mayEnd, the
// group may also end right before that byte. The part must have leastAnchor bytes outside of the
// group. Repeated ones do not count, because an expression such as .* fits any text.
func (m *partialMatcher) fits(b []byte, at int, mayEnd bool) bool {
	// A score is 0 if no attempt has reached the instruction, or else 1 plus the attempt's anchors.
	// The match may have begun before b, so an attempt begins at every instruction.
	scores, next := slices.Repeat([]int{1}, len(m.prog.Inst)), make([]int, len(m.prog.Inst))
	before := rune(-1)
	for i, c := range b {
		context := syntax.EmptyOpContext(before, rune(c))
		if i <= at {
			scores[m.prog.Start] = max(scores[m.prog.Start], 1)
		}
		m.spreadScores(scores, context)
		if i == at {
			for pc, isInside := range m.inGroup {
				if !isInside {
					scores[pc] = 0
				}
			}
			if mayEnd {
				m.spreadScores(scores, context)
			}
		}
		clear(next)
		for pc, score := range scores {
			switch in := &m.prog.Inst[pc]; {
			case in.Op == syntax.InstMatch && i >= at && score > leastAnchor:
				return true
			case score > 0 && len(in.Rune) > 0 && in.MatchRune(rune(c)):
				if !m.inGroup[pc] && !m.isRepeated(uint32(pc)) {
					score++
				}
				next[in.Out] = max(next[in.Out], score)
			}
		}
		scores, next, before = next, scores, rune(c)
	}
	return slices.Max(scores) > leastAnchor
}

// spreadScores passes each score on through the instructions that take no byte.
func (m *partialMatcher) spreadScores(scores []int, context syntax.EmptyOp) {
	var spread func(pc uint32)
	raise := func(pc uint32, score int) {
		if scores[pc] < score {
			scores[pc] = score
			spread(pc)
		}
	}
	spread = func(pc uint32) {
		switch in := &m.prog.Inst[pc]; in.Op {
		case syntax.InstAlt:
			raise(in.Out, scores[pc])
			raise(in.Arg, scores[pc])
		case syntax.InstNop, syntax.InstCapture:
			raise(in.Out, scores[pc])
		case syntax.InstEmptyWidth:
			if syntax.EmptyOp(in.Arg)&^context == 0 {
				raise(in.Out, scores[pc])
			}
		}
	}
	for pc := range scores {
		spread(uint32(pc))
	}
}

// isRepeated reports whether the instruction is the operand of a * or a +.
func (m *partialMatcher) isRepeated(pc uint32) bool {
	loop := &m.prog.Inst[m.prog.Inst[pc].Out]
	return loop.Op == syntax.InstAlt && (loop.Out == pc || loop.Arg == pc)
}
