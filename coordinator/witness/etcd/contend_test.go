package etcd

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"colod/coordinator/witness"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestTwoContenders lets two hosts race for the record 2,000 times, in part with contexts that are
// too short for an answer, and compares what each was told with etcd's own history.
func TestTwoContenders(t *testing.T) {
	c := newCluster(t, 3)
	generations := need.Amount[uint64](500, 2000)
	var mu sync.Mutex
	winners := map[uint64][]string{} // by generation: who was told that it has won
	maybe := map[uint64][]string{}   // who was told that nobody knows
	var unknown, lost, failed int
	run := func(host string, a *Witness, rng *rand.Rand) {
		cur := witness.Record{}
		for cur.Generation < generations {
			next := record("p", cur.Generation+1, host, "")
			limit := longEnough
			if rng.IntN(10) == 0 {
				limit = time.Duration(rng.Int64N(int64(4 * time.Millisecond)))
			}
			ctx, cancel := context.WithTimeout(context.Background(), limit)
			got, err := a.Swap(ctx, cur, next)
			cancel()
			mu.Lock()
			switch {
			case err == nil:
				winners[next.Generation] = append(winners[next.Generation], host)
				cur = got
			case errors.Is(err, witness.ErrLost):
				lost++
				if got.Generation > next.Generation {
					// Lost, or won and followed by the other's before the answer that came through.
					maybe[next.Generation] = append(maybe[next.Generation], host)
				}
				cur = got
			case errors.Is(err, witness.ErrUnknown):
				unknown++
				maybe[next.Generation] = append(maybe[next.Generation], host)
			default:
				failed++
			}
			mu.Unlock()
			if err != nil && !errors.Is(err, witness.ErrLost) {
				// As the pair machine does: read, then decide.
				ctx, cancel := context.WithTimeout(context.Background(), longEnough)
				r, rerr := a.Get(ctx, "p")
				cancel()
				if rerr != nil {
					t.Error(rerr)
					return
				}
				cur = r
			}
		}
	}
	var both sync.WaitGroup
	began := time.Now()
	a, b := c.open(t), c.open(t)
	both.Go(func() { run("a", a, rand.New(rand.NewPCG(1, 1))) })
	both.Go(func() { run("b", b, rand.New(rand.NewPCG(2, 2))) })
	both.Wait()
	took := time.Since(began)
	if t.Failed() {
		return
	}
	history := c.history(t, a, "p", generations)
	won := map[string]int{}
	for i, st := range history {
		g := st.Record.Generation
		if g != uint64(i+1) {
			t.Fatalf("entry %d of the history is generation %d", i, g)
		}
		won[st.Record.Primary]++
		told := winners[g]
		switch {
		case len(told) > 1:
			t.Fatalf("generation %d has winners %v", g, told)
		case len(told) == 1 && told[0] != st.Record.Primary:
			t.Fatalf("generation %d: %s was told that it has won, etcd says %s", g, told[0], st.Record.Primary)
		case len(told) == 0 && !slices.Contains(maybe[g], st.Record.Primary):
			t.Fatalf("generation %d: %s won and was told something else", g, st.Record.Primary)
		}
	}
	if unknown == 0 || lost == 0 {
		t.Errorf("the race was none: %d lost, %d unknown", lost, unknown)
	}
	t.Logf("%d generations in %v: a won %d, b won %d; %d lost, %d unknown, %d failed before they left",
		len(history), took.Round(time.Millisecond), won["a"], won["b"], lost, unknown, failed)
}

// TestLeaderKilledInTheMiddleOfSwaps: with one of three members gone, and be it the leader, every
// swap is decided within the limit that a host gives it.
func TestLeaderKilledInTheMiddleOfSwaps(t *testing.T) {
	c := newCluster(t, 3)
	a := c.open(t)
	cur := won(t, a, witness.Record{}, record("p", 1, "a", ""))
	for round := range 3 {
		victim := c.leader(t, a)
		killed := make(chan error, 1)
		var worst, sum time.Duration
		const swaps = 150
		for i := range swaps {
			if i == swaps/3 {
				go func() { killed <- c.Kill(victim) }()
			}
			began := time.Now()
			cur = won(t, a, cur, record("p", cur.Generation+1, "a", ""))
			took := time.Since(began)
			worst, sum = max(worst, took), sum+took
		}
		must.OK(t, <-killed)
		t.Logf("round %d: leader %d killed; swaps took %v on average, %v at most", round, victim, (sum / swaps).Round(time.Microsecond), worst.Round(time.Millisecond))
		must.OK(t, c.Restart(victim))
		must.OK(t, c.WaitHealthy(t.Context(), victim))
	}
	history := c.history(t, a, "p", cur.Generation)
	if len(history) != int(cur.Generation) {
		t.Errorf("%d entries for %d generations: a swap was carried out twice", len(history), cur.Generation)
	}
}
