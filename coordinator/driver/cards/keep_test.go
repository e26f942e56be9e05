package cards

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/pair"
	"colod/internal/test/must"
	"colod/netfilter"
)

// fragileHost is a host on which another program deletes the tap and the bridge.
type fragileHost struct {
	*platformtest.Platform
	isTapGone, isBridgeGone bool
	opens                   int
}

func (h *fragileHost) OpenPath(p *config.Pair) (platform.Path, error) {
	if h.opens++; h.isBridgeGone {
		return nil, errors.New("br0 does not exist")
	}
	h.isTapGone = false
	path, err := h.Platform.OpenPath(p)
	return fragilePath{path, h}, err
}

type fragilePath struct {
	platform.Path
	host *fragileHost
}

func (p fragilePath) Repair() (string, bool, error) {
	if p.host.isTapGone {
		return "", false, netfilter.ErrGone
	}
	return "", false, nil
}

// A card whose path cannot be made again counts as lost, until a later attempt succeeds.
func TestFailedRenewalIsReportedAndRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		host := &fragileHost{Platform: &platformtest.Platform{}}
		card := &Network{Platform: host, VMConfig: &config.Pair{Name: "g", Network: config.Network{Tap: "vm0"}}}
		must.OK(t, card.Open("vm0", false))
		w := &Watch{
			Cards: &Cards{all: []*Network{card}}, Log: zerolog.New(&log),
			HasQEMU: func() bool { return false }, Alone: func(job func()) { job() }, Check: func(int) error { return nil },
		}
		watch := func() (now pair.Network) {
			for range 60 {
				time.Sleep(50 * time.Millisecond)
				now, _ = w.repairPaths()
			}
			return now
		}
		host.isTapGone, host.isBridgeGone = true, true
		if now := watch(); now.Lost != 1 || !strings.Contains(now.Why, "br0") {
			t.Errorf("without a bridge: %+v", now)
		}
		if host.opens > 5 || strings.Count(log.String(), "\n") != 1 {
			t.Errorf("%d attempts in 3 s, with the log %s", host.opens, log.String())
		}
		host.isBridgeGone = false
		if now := watch(); now.Lost != 0 || card.Device() != "vm0" {
			t.Errorf("with the bridge: %+v, and the tap %q", now, card.Device())
		}
	})
}

// The data path opens its sockets again after another program has deleted the uplink.
func TestDeletedUplinkIsRepaired(t *testing.T) {
	host := &platformtest.Platform{}
	card := &Network{Platform: host, VMConfig: &config.Pair{Name: "g"}}
	must.OK(t, card.Open("vm0", false))
	host.DeleteUplink()
	if card.Look() == nil {
		t.Error("the supervision does not see that the uplink is gone")
	}
	for range 2 {
		if gone, err := card.Keep(); gone || err != nil || host.DataPath().Replugs() != 1 {
			t.Errorf("the tap is gone: %t, with the error %v and %d replugs", gone, err, host.DataPath().Replugs())
		}
	}
	must.OK(t, card.Look())
}

// The tap of a QEMU that was released and adopted again ends with that QEMU. The next launch may
// come before Watch has noticed that.
func TestLaunchGetsItsTap(t *testing.T) {
	host := &fragileHost{Platform: &platformtest.Platform{}}
	cards := &Cards{all: []*Network{{Platform: host, VMConfig: &config.Pair{Name: "g", Network: config.Network{Tap: "vm0"}}}}}
	must.OK(t, cards.UseOwn())
	host.isTapGone = true
	for range 2 {
		if err := cards.UseOwn(); err != nil || host.isTapGone || host.opens != 2 {
			t.Errorf("%v; the tap is gone: %t, after %d paths", err, host.isTapGone, host.opens)
		}
	}
}
