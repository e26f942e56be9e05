// Package top is the live view of a node's pairs on a terminal.
package top

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/mattn/go-isatty"

	"colod/coordinator/api"
	"colod/internal/admin/daemon"
	"colod/internal/admin/exitcode"
)

// Options choose what is shown, and how.
type Options struct {
	Pair     string        // selected at first; empty for the first one
	Interval time.Duration // between two updates
	Once     bool          // print one picture and return
	Terminal bool          // the output is a terminal
}

// Run shows the node's pairs on out until the user quits or ctx ends. It reads keys from standard
// input.
func Run(ctx context.Context, client *api.Client, out io.Writer, o Options) error {
	src := &poller{client: client, last: map[string]uint64{}}
	m := model{every: o.Interval, want: o.Pair}
	m.screen = screen{width: 80, height: 24, unicode: isUnicodeLocale(), color: o.Terminal && os.Getenv("NO_COLOR") == ""}
	first := src.poll(ctx)
	if first.err != nil {
		return daemon.ExplainTimeout(first.err)
	}
	m.applyUpdate(first)
	if m.want != "" && !m.hasPair(m.want) {
		return errors.New("node " + first.status.Node + " has no pair " + m.want)
	}
	if o.Once {
		m.height = 0 // no limit
		_, err := io.WriteString(out, m.render(time.Now()))
		return err
	}
	if !o.Terminal || !isatty.IsTerminal(os.Stdin.Fd()) {
		return exitcode.UsageError(errors.New("top needs a terminal; for a script there are colod top --once and colod status --json"))
	}
	m.poll = func() update { return src.poll(ctx) }
	p := tea.NewProgram(m, tea.WithContext(ctx), tea.WithOutput(out), tea.WithoutSignalHandler())
	_, err := p.Run()
	if ctx.Err() != nil || errors.Is(err, tea.ErrInterrupted) {
		return nil // an interruption is the normal end
	}
	return err
}

// isUnicodeLocale reports whether the locale says that the terminal shows more than ASCII.
func isUnicodeLocale() bool {
	for _, name := range []string{"LC_ALL", "LC_CTYPE", "LANG"} {
		if v := os.Getenv(name); v != "" {
			v = strings.ToLower(v)
			return strings.Contains(v, "utf-8") || strings.Contains(v, "utf8")
		}
	}
	return false
}

// update is the result of one poll of the daemon.
type update struct {
	status *api.NodeStatus
	series map[string][]api.Point       // new points by pair
	causes map[string]map[string]uint64 // of divergences, as the reports name them, by pair
	err    error
}

// poller queries the daemon, and remembers the last point that it got of each pair.
type poller struct {
	client *api.Client

	mu   sync.Mutex
	last map[string]uint64
}

func (s *poller) poll(ctx context.Context) update {
	s.mu.Lock()
	defer s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	st, err := s.client.Status(ctx)
	if err != nil {
		clear(s.last) // a restarted daemon counts its points from 1
		return update{err: err}
	}
	l := update{status: st, series: map[string][]api.Point{}, causes: map[string]map[string]uint64{}}
	for _, p := range st.Pairs {
		if r, err := s.client.ReportStats(ctx, p.Pair); err == nil {
			l.causes[p.Pair] = r.Reports.ByCause
		}
		a, err := s.client.Series(ctx, p.Pair, s.last[p.Pair])
		if err != nil {
			continue // the pair is being added or removed
		}
		if n := len(a.Points); n > 0 {
			s.last[p.Pair] = a.Points[n-1].ID
			l.series[p.Pair] = a.Points
		}
	}
	return l
}

// model is the state of the view, for bubbletea.
type model struct {
	screen
	poll  func() update
	every time.Duration
	want  string // pair to be selected at first
}

type tickMsg struct{}

func (m model) Init() tea.Cmd { return m.scheduleTick() }

func (m model) scheduleTick() tea.Cmd {
	return tea.Tick(m.every, func(time.Time) tea.Msg { return tickMsg{} })
}

func (m model) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		m.width, m.height = msg.Width, msg.Height
	case tea.KeyPressMsg:
		switch msg.String() {
		case "q", "ctrl+c", "esc":
			return m, tea.Quit
		case "up", "k":
			m.moveSelection(-1)
		case "down", "j":
			m.moveSelection(1)
		}
	case tickMsg:
		poll := m.poll
		return m, func() tea.Msg { return poll() }
	case update:
		m.applyUpdate(msg)
		return m, m.scheduleTick()
	}
	return m, nil
}

func (m model) View() tea.View {
	v := tea.NewView(m.render(time.Now()))
	v.AltScreen = true
	v.WindowTitle = "colod top"
	return v
}
