package cli

import (
	"fmt"
	"io"
	"time"

	"colod/cmd/internal/cli/display"
	"colod/coordinator/api"
	"colod/coordinator/health/tally"
	"colod/internal/util/termsafe"
)

// progress shows how far a long task is. On a terminal it rewrites one line. Otherwise it prints a
// line every ten seconds.
type progress struct {
	out      io.Writer
	terminal bool
	rate     tally.Rate
	what     string
	shown    time.Time
}

func newProgress(out io.Writer) *progress {
	return &progress{out: out, terminal: isTerminal(out)}
}

func (p *progress) show(what string, share float64, size int64) {
	now := time.Now()
	if what = termsafe.Line(what); what != p.what {
		p.end()
		p.what, p.shown = what, now
		p.rate.Reset()
		if !p.terminal {
			fmt.Fprintf(p.out, "%s (%d MiB)\n", what, size>>20)
		}
	}
	done := int64(share * float64(size))
	p.rate.Note(now, done)
	every := 10 * time.Second
	if p.terminal {
		every = 200 * time.Millisecond
	}
	if now.Sub(p.shown) < every {
		return
	}
	p.shown = now
	rate, left := p.rate.Left(size)
	line := fmt.Sprintf("%s: %s", what, display.FormatProgress(done, size, api.Pace{Rate: rate, Left: int64(left / time.Second)}))
	if p.terminal {
		fmt.Fprintf(p.out, "\r%s\x1b[K", line)
	} else {
		fmt.Fprintln(p.out, line)
	}
}

func (p *progress) end() {
	if p.terminal && p.what != "" {
		fmt.Fprint(p.out, "\r\x1b[K")
	}
	p.what = ""
}
