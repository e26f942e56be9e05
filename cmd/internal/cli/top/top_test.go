package top

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	tea "charm.land/bubbletea/v2"

	"colod/cmd/internal/cli/clitest"
	"colod/coordinator/api"
	"colod/internal/util/termsafe"
)

func sampleModel(st *api.NodeStatus, width, height int) model {
	m := model{width: width, height: height, unicode: true}
	l := update{site: clitest.NewSite(st), at: time.Now(), series: map[string][]api.Point{}}
	for _, p := range st.Pairs {
		l.series[p.Pair] = clitest.NewPoints(100)
	}
	m.applyUpdate(l)
	return m
}

func checkFits(t *testing.T, text string, width, height int) {
	t.Helper()
	lines := strings.Split(text, "\n")
	if height > 0 && len(lines) != height {
		t.Errorf("%d lines, want %d", len(lines), height)
	}
	for i, l := range lines {
		if w := termsafe.Width(l); w > width {
			t.Errorf("line %d has %d columns, want at most %d: %q", i+1, w, width, l)
		}
	}
}

func TestTopFits(t *testing.T) {
	for _, n := range []int{1, 3, 40} {
		var names []string
		for i := range n {
			names = append(names, fmt.Sprintf("guest%d", i+1))
		}
		st := clitest.NewStatus(names...)
		for _, size := range [][2]int{{80, 24}, {200, 60}, {40, 10}, {20, 3}, {20, 1}, {79, 25}, {300, 24}} {
			t.Run(fmt.Sprintf("%d pairs in %dx%d", n, size[0], size[1]), func(t *testing.T) {
				m := sampleModel(st, size[0], size[1])
				checkFits(t, m.render(time.Now()), size[0], size[1])
				m.err = errors.New(strings.Repeat("long ", 100))
				checkFits(t, m.render(time.Now()), size[0], size[1])
			})
		}
	}
}

func TestTopShowsCauses(t *testing.T) {
	m := sampleModel(clitest.NewStatus("guest1"), 80, 24)
	m.applyUpdate(update{site: m.site, causes: map[string]map[string]uint64{"guest1": {"http-date": 7, "order": 5, clitest.HostileText: 3}}})
	text := m.render(time.Now())
	if !strings.Contains(text, "HTTP Date header") || !strings.Contains(text, "the copies served clients in another order") ||
		strings.Contains(text, "http-date") || strings.Contains(text, "silence-secondary ") || strings.Contains(text, "\x1b") {
		t.Errorf("got\n%s", text)
	}
	checkFits(t, text, 80, 24)
}

func TestTopShows(t *testing.T) {
	m := sampleModel(clitest.NewStatus("guest1", "guest2"), 80, 24)
	text := m.render(time.Now())
	for _, want := range []string{
		"a: up  b: up  witness: ", "guest1      protected     a         lockstep      990", "199 us",
		"guest1: primary a, secondary b, generation 4", "If host a fails, host b takes over",
		"frames/s", "▇█", "divergences  payload", "█████", "2 more", "checkpoints: 40 payload, 2 timer", "q quit",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not shown", want)
		}
	}
	if strings.Contains(text, "\x1b") {
		t.Error("colours without being asked for")
	}
	next, _ := m.Update(tea.KeyPressMsg{Code: tea.KeyDown})
	m = next.(model)
	if m.selected != "guest2" {
		t.Errorf("after the key down %q is selected", m.selected)
	}
	if t.Failed() {
		t.Log(text)
	}
	for _, key := range []tea.KeyPressMsg{{Code: 'q', Text: "q"}, {Code: 'c', Mod: tea.ModCtrl}} {
		_, cmd := m.Update(key)
		if cmd == nil {
			t.Fatalf("the key %s does nothing", key)
		}
		if _, ok := cmd().(tea.QuitMsg); !ok {
			t.Errorf("the key %s does not quit", key)
		}
	}
}

// TestTopKeepsWhatItSaw: while the daemon does not answer, the last picture stays, with a word on
// it.
func TestTopKeepsWhatItSaw(t *testing.T) {
	m := sampleModel(clitest.NewStatus("guest1"), 80, 24)
	m.applyUpdate(update{err: api.ErrUnreachable})
	text := m.render(time.Now())
	if !strings.Contains(text, "has not answered since") || !strings.Contains(text, "guest1") {
		t.Errorf("got\n%s", text)
	}
	// Another colod, whose points count from 1.
	m.applyUpdate(update{site: clitest.NewSite(clitest.NewStatus("guest1")), series: map[string][]api.Point{"guest1": clitest.NewPoints(2)}})
	if n := len(m.points["guest1"]); n != 2 {
		t.Errorf("%d points, want the new ones only", n)
	}
}

// TestTopMarksOldDataWhileAPollHangs: a frozen daemon causes no error, so the age alone decides.
func TestTopMarksOldDataWhileAPollHangs(t *testing.T) {
	m := sampleModel(clitest.NewStatus("guest1", "guest2"), 80, 24)
	m.color, m.maxAge = true, time.Second+answerWithin
	const greenText = "\x1b[" + green + "m"
	if text := m.render(m.seen.Add(2 * time.Second)); strings.Contains(text, "lost contact") || !strings.Contains(text, greenText) {
		t.Errorf("current data:\n%s", text)
	}
	text := m.render(m.seen.Add(5*time.Second - redrawEvery))
	for _, want := range []string{"lost contact", "is 4s old", "colod top on host b", "guest1"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in:\n%s", want, text)
		}
	}
	if strings.Contains(text, "a: up") || strings.Contains(text, greenText) {
		t.Errorf("old data looks healthy:\n%s", text)
	}
	if _, next := m.Update(redrawMsg{}); next == nil {
		t.Error("the screen is not drawn again while the poll hangs")
	}
}

func TestHostileStringsOnTheTerminal(t *testing.T) {
	st := clitest.NewHostileStatus()
	m := sampleModel(st, 80, 24)
	m.err = errors.New(clitest.HostileText)
	for line := range strings.Lines(m.render(time.Now())) {
		if line = strings.TrimSuffix(line, "\n"); termsafe.Line(line) != line {
			t.Errorf("top writes %q", line)
		}
	}
	checkFits(t, m.render(time.Now()), 80, 24)
	m.color = true
	if text := m.render(time.Now()); strings.Contains(text, "\x1b]") || strings.Contains(text, "\x1b[2J") {
		t.Errorf("in colour: %q", text)
	}
}

// TestTopShowsDetails: top shows maintenance, the present mode and the cost of a copy, as status
// does.
func TestTopShowsDetails(t *testing.T) {
	st := clitest.NewStatus("g", "h")
	p := &st.Pairs[0]
	p.Maintenance = &api.MaintenanceInfo{Why: "new disks" + clitest.HostileText, Since: time.Now().Add(-5 * time.Minute)}
	p.Mode = "epoch"
	p.Memory = &api.MemoryStatus{Copying: &api.MemoryCopy{Done: 4 << 30, Total: 16 << 30, Changes: 200 << 20, Slowed: 30}}
	for width, wants := range map[int][]string{
		120: {"automatically (new disks", "a         epoch "},
		160: {"runs 30 % slower"},
	} {
		m := sampleModel(st, width, 40)
		text := m.render(time.Now())
		checkFits(t, text, width, 40)
		if strings.Count(text, "takeovers off") != 1 || strings.Contains(text, clitest.HostileText) {
			t.Error(text)
		}
		for _, want := range wants {
			if !strings.Contains(text, want) {
				t.Errorf("%q is missing in:\n%s", want, text)
			}
		}
	}
}

// TestTopFollowsThePrimary: the points of two hosts are not mixed in one graph.
func TestTopFollowsThePrimary(t *testing.T) {
	m := sampleModel(clitest.NewStatus("g"), 80, 24)
	m.applyUpdate(update{site: m.site, series: map[string][]api.Point{"g": clitest.NewPoints(200)[150:]}, moved: map[string]bool{"g": true}})
	if n := len(m.points["g"]); n != 50 {
		t.Errorf("%d points, want the 50 of the new primary", n)
	}
}
