package peer

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/witness/registry"
	"colod/internal/fallback"
)

// TestOtherHostShortOfMemory: pages are remembered on both hosts, so it counts when either is short
// of memory.
func TestOtherHostShortOfMemory(t *testing.T) {
	t.Parallel()
	s := &Set{others: map[string]*otherHost{
		"short": {up: true, entry: &registry.Node{MemShort: true}}, "enough": {up: true, entry: &registry.Node{}}, "new": {up: true},
		"lost": {entry: &registry.Node{MemShort: true}},
	}}
	for host, want := range map[string]bool{"short": true, "enough": false, "new": false, "lost": false, "unknown": false} {
		if got := s.MemoryIsShort(host); got != want {
			t.Errorf("%s: %v", host, got)
		}
	}
}

// TestLostWhileLearned: a host cannot be marked as lost while a driver that has just learned of the
// host notes that it is up. The report of the loss comes afterwards.
func TestLostWhileLearned(t *testing.T) {
	t.Parallel()
	s := &Set{others: map[string]*otherHost{"b": {up: true}}}
	telling, end := make(chan struct{}), make(chan struct{})
	told := 0
	var work sync.WaitGroup
	work.Go(func() { s.IfUp("b", func() { close(telling); <-end; told++ }) })
	<-telling // it takes its time
	for kept, start := 0, time.Now(); kept < 100; kept++ {
		if s.mu.TryLock() {
			s.mu.Unlock()
			kept = 0
		}
		if time.Since(start) > time.Minute {
			t.Error("it can be noted as lost before")
			break
		}
		time.Sleep(100 * time.Microsecond)
	}
	close(end)
	work.Wait()
	if told != 1 {
		t.Errorf("it was told %d times", told)
	}
}

// TestFallbacksFitIntoFacts: neither many VMs nor a long cause keeps the host's facts from being
// sent.
func TestFallbacksFitIntoFacts(t *testing.T) {
	t.Parallel()
	vms := []api.PairStatus{{Pair: "long", Fallbacks: []fallback.Fallback{{Cause: strings.Repeat("x", 1<<20)}}}}
	for i := range 500 {
		vms = append(vms, api.PairStatus{Pair: fmt.Sprint("vm", i), Fallbacks: []fallback.Fallback{{Fix: fallback.PrimaryMemory.Fix}}})
	}
	sent := CollectFallbacks(vms)
	if text, err := json.Marshal(sent); err != nil || len(text) > mostFallbackBytes+1 || len(sent) < 20 {
		t.Errorf("%d VMs in %d bytes: %v", len(sent), len(text), err)
	}
}
