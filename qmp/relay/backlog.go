package relay

import (
	"fmt"

	"colod/qmp/relay/differ"
)

// This file limits how far the first copy of a VM's memory gets ahead of the secondary's QEMU.
// Memory that compresses well takes next to no room in socket buffers, but the secondary's QEMU
// still has to write each page twice. The paused VM would wait for all of that at the end of the
// first copy. So the primary's relay puts marks into the copy, and the secondary's relay confirms
// each mark when its QEMU has taken the bytes before it.
const (
	markEvery = 1 << 20 // bytes of QEMU's stream
	// mostMarks may be unconfirmed. That keeps 10 Gbit/s busy with a round trip of up to 3 ms.
	mostMarks = 4
)

// backlog is what the secondary's QEMU may not have taken yet of the first copy.
type backlog struct {
	marked      uint64 // bytes of the stream at the newest mark
	unconfirmed int
}

// limitBacklog sends a mark if one is due, and waits while too many are unconfirmed.
func (s *sender) limitBacklog() error {
	b, taken := &s.backlog, s.forward.Load()
	if s.confirmed == nil || taken-b.marked < markEvery || s.track.transfer().ready {
		return nil
	}
	b.marked = taken
	if err := s.pass(differ.AppendMark(s.coded[:0])); err != nil {
		return err
	}
	if b.unconfirmed++; b.unconfirmed < mostMarks {
		return nil
	}
	if _, err := s.awaitAnswer(s.confirmed); err != nil {
		return fmt.Errorf("wait for the other host to take the first copy: %w", err)
	}
	b.unconfirmed--
	return nil
}
