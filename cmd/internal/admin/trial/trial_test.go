package trial

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"colod/coordinator/api"
)

func TestJourneyStaysBelowTheLimitOfEVPN(t *testing.T) {
	if len(journey) >= 5 {
		t.Errorf("the VM's MAC address moves %d times", len(journey))
	}
}

func TestMemoryCost(t *testing.T) {
	f := &Figures{TakeoverMS: []float64{100, 260}, ProtectPauseMS: []float64{50, 900, 40}}
	if got, want := calculateMemoryCost(f, 8<<30), (MemoryCost{8 << 30, 20, 0}); *got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := calculateMemoryCost(f, 0); got != nil {
		t.Errorf("without filled memory: %+v", got)
	}
}

func TestFillNeedsFreeMemoryOnBothHosts(t *testing.T) {
	hosts := []api.TrialNode{{Node: "a", MemFree: 20 << 30}, {Node: "b", MemFree: 9 << 30}}
	if err := checkFreeMemory(hosts, 4<<30); err != nil {
		t.Error(err)
	}
	if err := checkFreeMemory(hosts, 5<<30); err == nil || !strings.Contains(err.Error(), "host b has 9216 MiB") {
		t.Errorf("a VM whose secondary does not fit: %v", err)
	}
}

// TestKeepDialing: a connection that still waits at the end counts, and delays no later one.
func TestKeepDialing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int32
		refused := errors.New("refused")
		stop := keepDialing(t.Context(), func(context.Context) (time.Duration, error) {
			switch dials.Add(1) {
			case 2:
				time.Sleep(time.Second)
				return time.Second, nil
			case 4:
				return 0, refused
			}
			return time.Millisecond, nil
		})
		time.Sleep(5 * dialEvery)
		if longest, err := stop(); longest != 1000 || !errors.Is(err, refused) {
			t.Errorf("%v ms, %v", longest, err)
		}
	})
}
