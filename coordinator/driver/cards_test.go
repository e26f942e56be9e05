package driver

import (
	"context"
	"strings"
	"testing"
	"time"

	"colod/compare"
	"colod/compare/report"
	"colod/coordinator/api"
	"colod/proxy"
)

const twoCards = `networks: [{bridge: br0, tap: vm0, mac: "52:54:00:12:34:56"}, {bridge: br1, tap: vm1, mac: "52:54:00:12:34:57"}]`

// TestSeveralCards: the network cards of a VM are protected together. A difference on any of them
// causes a checkpoint, the report names the card, and in a takeover all cards change their role.
func TestSeveralCards(t *testing.T) {
	p := newTestPair(t)
	p.NetworkYAML = twoCards
	a, b := p.protected()
	roles := func(s *testSide) string {
		var all []string
		for _, d := range s.plat.DataPaths() {
			all = append(all, d.Stats().Role)
		}
		return strings.Join(all, " ")
	}
	a.await("the roles of all cards", func(api.PairStatus) bool { return roles(a) == "primary primary" && roles(b) == "secondary secondary" })
	// Each engine counts its differences from 1.
	for i, d := range a.plat.DataPaths() {
		before := a.awaitState("protected", "speaker").Checkpoints.Count
		d.Tell(proxy.Diverged{ID: 1, Reason: compare.ReasonPayload, Epoch: uint32(i + 1), Final: true})
		a.await("the checkpoint for a difference", func(st api.PairStatus) bool { return st.State == "protected" && st.Checkpoints.Count > before })
	}
	st := a.await("both differences", func(st api.PairStatus) bool { return st.Divergences.Count == 2 })
	if len(st.Cards) != 2 || st.Cards[1].MAC != "52:54:00:12:34:57" || st.Cards[1].Tap != "vm1" || st.Cards[1].Bridge != "br1" || st.Cards[1].Released.Frames != 1 ||
		st.Released.Frames != 2 || st.Path.Role != "primary" {
		t.Errorf("status %+v", st)
	}
	cards := map[string]int{}
	for end := time.Now().Add(patience); len(cards) < 2 && time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		clear(cards)
		if err := a.Reports.Read(report.Filter{}, func(r *report.Report) error { cards[r.Card]++; return nil }); err != nil {
			t.Fatal(err)
		}
	}
	if cards["52:54:00:12:34:56"] != 1 || cards["52:54:00:12:34:57"] != 1 {
		t.Errorf("reports by card: %v", cards)
	}
	if err := a.Reports.Record(t.Context(), "", time.Second, nil); err == nil || !strings.Contains(err.Error(), "name it by its MAC address (52:54:00:12:34:56, 52:54:00:12:34:57)") {
		t.Errorf("a recording of no card: %v", err)
	}
	p.QEMU("a").Die("killed")
	b.await("all cards of the guest, alone or protected", func(st api.PairStatus) bool {
		now := roles(b) // one card changes after the other
		return st.Role == "speaker" && (now == "solo solo" || now == "primary primary")
	})
}

// TestLinkOfOneCard: the loss of any card's link ends the session. The VM is then protected again,
// with links for all cards.
func TestLinkOfOneCard(t *testing.T) {
	p := newTestPair(t)
	p.NetworkYAML = twoCards
	a, _ := p.protected()
	before := a.awaitState("protected", "speaker").Generation
	a.plat.DataPaths()[1].Tell(proxy.LinkLost{Err: context.DeadlineExceeded})
	a.await("protection again", func(st api.PairStatus) bool { return st.State == "protected" && st.Generation > before })
	for i, d := range a.plat.DataPaths() {
		if role := d.Stats().Role; role != "primary" {
			t.Errorf("card %d is %s", i, role)
		}
	}
}

// TestCardsDiffer: a host that knows of one card only is told what to compare.
func TestCardsDiffer(t *testing.T) {
	p := newTestPair(t)
	p.NetworkYAML = twoCards
	a := p.start("a")
	p.NetworkYAML = ""
	p.start("b")
	a.await("the refusal", func(st api.PairStatus) bool {
		return strings.Contains(st.Reason, "each network card in both hosts' files")
	})
}
