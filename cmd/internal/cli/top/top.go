// Package top is the live view of the VMs on a terminal.
//
// bubbletea sets up and restores the terminal. The layout uses no library, because colod's own code
// makes sure that no hostile text reaches the terminal.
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

	"colod/cmd/internal/cli/display"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/internal/exitcode"
)

// Options choose what is shown, and how.
type Options struct {
	VM       string        // selected at first; empty for the first one
	Interval time.Duration // between two updates
	Once     bool          // print one picture and return
	Terminal bool          // the output is a terminal
}

const (
	// answerWithin is how long a poll may take before the screen marks its data as old.
	answerWithin = 3 * time.Second
	// redrawEvery keeps the clock and the data's age running while a poll hangs.
	redrawEvery = 500 * time.Millisecond
)

// Run shows the VMs on out until the user quits or ctx ends. It reads keys from standard
// input.
func Run(ctx context.Context, socket client.Socket, out io.Writer, o Options) error {
	src := &poller{socket: socket, last: map[string]position{}}
	m := model{every: o.Interval, want: o.VM,
		width: 80, height: 24, unicode: isUnicodeLocale(), color: o.Terminal && os.Getenv("NO_COLOR") == ""}
	first := src.poll(ctx)
	if first.err != nil {
		return client.ExplainTimeout(first.err)
	}
	m.applyUpdate(first)
	if _, err := display.FindVM(first.site, o.VM); o.VM != "" && err != nil {
		return err
	}
	if o.Once {
		m.height = 0 // no limit
		_, err := io.WriteString(out, m.render(time.Now()))
		return err
	}
	if !o.Terminal || !isatty.IsTerminal(os.Stdin.Fd()) {
		return exitcode.UsageError(errors.New("top needs a terminal; for a script there are colod top --once and colod status --json"))
	}
	m.maxAge = o.Interval + answerWithin
	ctx = api.WithContactNotice(ctx, func(bool) {}) // the screen itself marks old data
	m.poll = func() update { return src.poll(ctx) }
	p := tea.NewProgram(m, tea.WithOutput(out), tea.WithoutSignalHandler())
	// Not tea.WithContext, which closes the terminal's reader while its goroutine still uses it.
	defer context.AfterFunc(ctx, p.Quit)()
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
	site   *api.Overview
	at     time.Time                    // when site arrived
	series map[string][]api.Point       // new points by VM
	causes map[string]map[string]uint64 // of divergences, as the reports name them, by VM
	moved  map[string]bool              // the VMs whose points now come from another host
	err    error
}

// poller queries the daemon, and remembers the last point that it got of each VM.
type poller struct {
	socket client.Socket

	mu   sync.Mutex
	last map[string]position
}

// position is a point in a VM's series. Each host counts its own points.
type position struct {
	host string
	id   uint64
}

func (s *poller) poll(ctx context.Context) update {
	s.mu.Lock()
	defer s.mu.Unlock()
	site, err := s.socket.FetchOverview(ctx)
	if err != nil {
		clear(s.last) // a restarted daemon counts its points from 1
		return update{err: err}
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	l := update{site: site, at: time.Now(), series: map[string][]api.Point{}, causes: map[string]map[string]uint64{}, moved: map[string]bool{}}
	apiClient := s.socket.NewClient()
	for _, g := range site.Guests {
		name, host := g.Status.Pair, g.Status.Node
		if l.moved[name] = s.last[name].host != host; l.moved[name] {
			s.last[name] = position{host: host}
		}
		var a *api.SeriesAnswer
		if host == site.Node {
			if r, err := apiClient.ReportStats(ctx, name); err == nil {
				l.causes[name] = r.Reports.ByCause
			}
			a, err = apiClient.Series(ctx, name, s.last[name].id)
		} else {
			a, err = s.socket.FetchSeries(ctx, name, host, s.last[name].id)
		}
		if err != nil { // the VM is being added or removed, or its host is being restarted
			s.last[name] = position{host: host}
		} else if n := len(a.Points); n > 0 {
			s.last[name], l.series[name] = position{host, a.Points[n-1].ID}, a.Points
		}
	}
	return l
}

// model is the state of the view, for bubbletea.
type model struct {
	screen
	poll  func() update
	every time.Duration
	want  string // VM to be selected at first
}

type (
	tickMsg   struct{}
	redrawMsg struct{}
)

func (m model) Init() tea.Cmd { return tea.Batch(m.scheduleTick(), scheduleRedraw()) }

func scheduleRedraw() tea.Cmd {
	return tea.Tick(redrawEvery, func(time.Time) tea.Msg { return redrawMsg{} })
}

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
	case redrawMsg:
		return m, scheduleRedraw()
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
