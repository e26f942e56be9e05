package copies

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const (
	second = time.Second
	rate   = 1e6
	step   = 50 * time.Millisecond
)

// wire shares its rate equally.
type wire struct{ senders atomic.Int64 }

func (w *wire) JudgeLoad() (bool, bool) { return w.senders.Load() > 0, false }
func (w *wire) Rate() float64           { return rate }

type vm struct {
	order                 int
	launch, hang, sending time.Duration // each on its own
}

// copyAll returns when each copy has ended. look is called after 2 s.
func copyAll(t *testing.T, vms []vm, look func([]*Ticket)) []time.Duration {
	ends := make([]time.Duration, len(vms))
	synctest.Test(t, func(*testing.T) {
		w, began := new(wire), time.Now()
		q := Queue{Link: w, Width: 2}
		var all sync.WaitGroup
		var tickets []*Ticket
		for i, v := range vms {
			var done atomic.Int64
			size, admitted := int64(v.sending.Seconds()*rate), make(chan struct{})
			ticket := q.Join(Request{v.order, func() (int64, int64) { return done.Load(), size - done.Load() }, func() { close(admitted) }})
			tickets = append(tickets, ticket)
			all.Go(func() {
				defer ticket.Leave()
				<-admitted
				time.Sleep(v.launch)
				<-ticket.AskForLink()
				time.Sleep(v.hang)
				for w.senders.Add(1); done.Load() < size; done.Add(int64(step.Seconds()*rate) / w.senders.Load()) {
					time.Sleep(step)
				}
				w.senders.Add(-1)
				ends[i] = time.Since(began).Round(second)
			})
		}
		if time.Sleep(2 * second); look != nil {
			look(tickets)
		}
		all.Wait()
		time.Sleep(second) // the watcher ends
	})
	return ends
}

func TestOrderWithoutAnIdleLink(t *testing.T) {
	vms := []vm{{0, second, 0, 3 * second}, {7, second, 0, 3 * second}, {2, 0, 0, 3 * second}, {1, second, 0, 3 * second}}
	got := copyAll(t, vms, func(tickets []*Ticket) {
		for i, ticket := range tickets {
			if place, left := ticket.Locate(); place != 3-i || left != 12*second {
				t.Errorf("VM %d has place %d, and %v are left", i, place, left)
			}
		}
	})
	if want := []time.Duration{13 * second, 10 * second, 7 * second, 4 * second}; !slices.Equal(got, want) {
		t.Errorf("protected after %v, want %v", got, want)
	}
}

func TestNobodyHoldsTheOthersUp(t *testing.T) {
	const endless = 10 * time.Minute
	for name, c := range map[string]struct {
		before []vm
		within time.Duration
	}{
		"launches that hang": {slices.Repeat([]vm{{1, endless, 0, 0}}, 3), 2*stuck + second},
		"a copy that hangs":  {[]vm{{1, 0, endless, 0}}, 2 * second},
		"copies that hang":   {slices.Repeat([]vm{{1, 0, endless, 0}}, 3), stuck + 2*second},
		"a very long copy":   {[]vm{{1, 0, 0, endless}}, long + 2*second},
	} {
		if got := copyAll(t, append([]vm{{sending: second}}, c.before...), nil)[0]; got > c.within {
			t.Errorf("behind %s: protected after %v", name, got)
		}
	}
}

func TestLargeVMsStillTakeTurns(t *testing.T) {
	got := copyAll(t, slices.Repeat([]vm{{sending: 70 * second}}, 16), nil)
	if slices.Sort(got); got[7] > got[15]*6/10 {
		t.Errorf("protected after %v", got)
	}
}
