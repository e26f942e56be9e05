package guestnet

import (
	"testing"

	"github.com/rs/zerolog"

	"colod/coordinator/config"
	"colod/coordinator/platform/platformtest"
	"colod/proxy"
)

func TestDeprecatedCards(t *testing.T) {
	three, _, _ := threeCards(t, "primary")
	if three.Closed() || three.Only() != nil {
		t.Errorf("three open cards: Closed is %t, Only is %v", three.Closed(), three.Only())
	}
	if !three.OnAny([]string{"other", "vm1"}) || three.OnAny([]string{"vm1", "vm0"}) {
		t.Error("OnAny does not compare each card with the tap of its own index")
	}
	pair := &config.Pair{Name: "g", Networks: []config.Network{{Tap: "vm0"}}}
	one := NewCards(&platformtest.Platform{}, pair, zerolog.Nop(), func(int, proxy.Event) {})
	if !one.Closed() {
		t.Error("a card that was never opened is not closed")
	}
	if one.Only() != one.Each()[0] {
		t.Error("Only does not return the single card")
	}
}
