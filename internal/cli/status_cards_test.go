package cli

import (
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/internal/cli/clitest"
)

// TestCardsInStatus: each of several network cards has its line, and a guest with one has none.
func TestCardsInStatus(t *testing.T) {
	st := clitest.NewStatus("g")
	var one, two strings.Builder
	printStatus(&one, st)
	st.Pairs[0].Cards = []api.CardStatus{
		{MAC: "52:54:00:12:34:56", Tap: "vm0", Bridge: "br0"},
		{MAC: "52:54:00:12:34:57", Tap: "vm1", Bridge: "br1\x1b[2J", Released: api.Released{Frames: 7, Bytes: 3 << 20}, Divergences: 2},
	}
	printStatus(&two, st)
	if want := "network card 52:54:00:12:34:57 (vm1 on br1"; strings.Contains(one.String(), "network card") || !strings.Contains(two.String(), want) || strings.Contains(two.String(), "\x1b") {
		t.Errorf("want %q with two cards only:\n%s\n%s", want, one.String(), two.String())
	}
}
