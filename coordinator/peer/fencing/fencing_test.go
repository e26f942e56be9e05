package fencing

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"colod/coordinator/pair"
	"colod/coordinator/witness"
)

var vms = []string{"g", "h", "i"}

func newGate(read func(vm string) (witness.Record, error)) *Gate {
	return &Gate{
		ListVMs:    func(string) []string { return vms },
		ReadRecord: func(_ context.Context, vm string) (witness.Record, error) { return read(vm) },
	}
}

func TestWhatSparesAHost(t *testing.T) {
	for name, c := range map[string]struct {
		last     witness.Record
		err      error
		isFenced bool
	}{
		"a VM that has never run": {isFenced: true},
		"a VM of other hosts":     {witness.Record{Primary: "a", Secondary: "c"}, nil, true},
		"a stopped VM":            {witness.Record{Primary: "b", Ended: true}, nil, true},
		"an unprotected VM":       {last: witness.Record{Primary: "b"}},
		"a released VM":           {last: witness.Record{Primary: "b", Ended: true, Reason: pair.ReleasedOn("b")}},
		"an unclaimed primary":    {last: witness.Record{Primary: "b", Secondary: "a"}},
		"an unclaimed secondary":  {last: witness.Record{Primary: "c", Secondary: "b"}},
		"no witness":              {err: errors.New("no answer")},
	} {
		synctest.Test(t, func(t *testing.T) {
			hasRun := false
			err := newGate(func(vm string) (witness.Record, error) {
				if vm == "i" {
					return c.last, c.err
				}
				return witness.Record{Primary: "a"}, nil
			}).Pass(t.Context(), "b", nil, func() error { hasRun = true; return nil })
			if isSpared := !c.isFenced && c.err == nil; hasRun != c.isFenced || errors.Is(err, ErrSpared) != isSpared || (err == nil) != c.isFenced {
				t.Errorf("%s: fenced %t, %v", name, hasRun, err)
			}
		})
	}
}

// TestOnlyTheWinnerOfAllFences lets two hosts race for each record.
func TestOnlyTheWinnerOfAllFences(t *testing.T) {
	for seed := range uint64(200) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			var winners sync.Map
			var claims sync.WaitGroup
			hosts := [2]string{"a", "b"}
			var wins, commands [2]chan bool
			for i, host := range hosts {
				wins[i], commands[i] = make(chan bool, len(vms)), make(chan bool, len(vms))
				g := newGate(func(vm string) (witness.Record, error) {
					if winner, isWon := winners.Load(vm); isWon {
						return witness.Record{Primary: winner.(string)}, nil
					}
					return witness.Record{Primary: "a", Secondary: "b"}, nil
				})
				for _, vm := range vms {
					delay := time.Duration(random.Int64N(int64(2 * time.Second)))
					claims.Go(func() {
						time.Sleep(delay)
						if _, isLost := winners.LoadOrStore(vm, host); !isLost {
							wins[i] <- true
							_ = g.Pass(t.Context(), hosts[1-i], nil, func() error { commands[i] <- true; time.Sleep(time.Second); return nil })
						}
					})
				}
			}
			claims.Wait()
			for i, host := range hosts {
				if len(commands[i]) != len(wins[i])/len(vms) {
					t.Errorf("seed %d: %s has won %d VMs, and run %d commands", seed, host, len(wins[i]), len(commands[i]))
				}
			}
		})
	}
}
