package console

import (
	"bytes"

	"github.com/charmbracelet/x/ansi"
)

// StripControls removes all that would control a terminal from earlier output of a VM.
func StripControls(s string) string {
	return string(bytes.Map(func(r rune) rune {
		if r < ' ' && r != '\n' && r != '\r' && r != '\t' && r != '\b' || 0x7f <= r && r < 0xa0 {
			return -1
		}
		return r
	}, []byte(ansi.Strip(s))))
}

// terminalState tracks the changes of the terminal by the VM's programs that would outlast the
// session.
type terminalState struct {
	last      []byte // end of what was seen: a sequence may come in pieces
	touched   bool
	alternate bool
}

func (s *terminalState) observe(b []byte) {
	seen := append(s.last, b...)
	s.touched = s.touched || bytes.Contains(seen, []byte("\x1b["))
	on, off := bytes.LastIndex(seen, []byte("\x1b[?1049h")), bytes.LastIndex(seen, []byte("\x1b[?1049l"))
	if on != off {
		s.alternate = on > off
	}
	s.last = bytes.Clone(seen[max(0, len(seen)-len("\x1b[?1049")):])
}

// resetSequence returns the xterm control sequences that restore the normal screen, colours, cursor
// and keys, and turn off reports of the mouse and of pasted text.
func (s *terminalState) resetSequence() string {
	if !s.touched {
		return ""
	}
	r := "\x1b[0m\x1b[?25h\x1b[?1l\x1b>\x1b[?1000l\x1b[?1002l\x1b[?1003l\x1b[?1006l\x1b[?2004l"
	if s.alternate {
		r = "\x1b[?1049l" + r
	}
	return r
}
