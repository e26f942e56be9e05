package copies

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"
)

// This file orders the copies by which a host protects its VMs.
//
// A copy passes two gates. After the first, the other host reserves room and launches its QEMU. After
// the second, data flows. So the next secondary is ready when the link becomes free.

const (
	queuePoll = 20 * time.Millisecond
	gathering = 50 * time.Millisecond // VMs that ask at about the same time are sorted first
	starting  = time.Second           // between two copies, so that one sends while the other prepares or compresses
	stuck     = 5 * time.Second       // without progress, after which a copy holds no other up
	// long is how long a single copy has the link to itself. Each further one that runs makes that four
	// times as long, so that many large VMs do not all end up side by side.
	long = 30 * time.Second
)

// Link is what the copies share.
type Link interface {
	JudgeLoad() (wasFull, hadSlack bool)
	Rate() float64 // bytes per second; 0 if unknown
}

// Queue is safe for concurrent use.
type Queue struct {
	Link  Link
	Width int // copies that share a link which one does not fill; one more than that is launched ahead

	mu        sync.Mutex
	tickets   []*Ticket // by rank, then by arrival
	isWatched bool
}

// Request describes a copy. Its functions must not block, or call the queue.
type Request struct {
	Order   int                       // start.order
	Measure func() (done, left int64) // bytes; of done only changes count
	Admit   func()                    // the first gate opens
}

type stage uint8

const (
	waiting stage = iota
	launching
	ready
	copying
)

// Ticket is a place in the queue.
type Ticket struct {
	queue   *Queue
	request Request
	turn    chan struct{}

	stage          stage
	since, movedAt time.Time
	done           int64
}

// Join adds a copy. Leave must follow.
func (q *Queue) Join(r Request) *Ticket {
	r.Order = cmp.Or(r.Order, math.MaxInt)
	t := &Ticket{queue: q, request: r, turn: make(chan struct{}), since: time.Now()}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.tickets = append(q.tickets, t)
	slices.SortStableFunc(q.tickets, func(a, b *Ticket) int { return cmp.Compare(a.request.Order, b.request.Order) })
	if !q.isWatched {
		q.isWatched = true
		go q.watch()
	}
	return t
}

// AskForLink says that the secondary is ready. The channel is closed when the second gate opens.
func (t *Ticket) AskForLink() <-chan struct{} {
	t.queue.change(func() { t.stage = max(t.stage, ready) })
	return t.turn
}

// Leave gives the place up. It may be called more than once.
func (t *Ticket) Leave() {
	q := t.queue
	q.change(func() { q.tickets = slices.DeleteFunc(q.tickets, func(o *Ticket) bool { return o == t }) })
}

// Locate returns the place among the copies that wait, from 1, and how long all copies will take.
// place is 0 if this one waits for no other, and left is 0 if it is not known.
func (t *Ticket) Locate() (place int, left time.Duration) {
	q := t.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	waiters, bytes := 0, int64(0)
	for _, o := range q.tickets {
		_, rest := o.request.Measure()
		if bytes += rest; o.stage == copying {
			continue
		}
		if waiters++; o == t && len(q.tickets) > 1 {
			place = waiters
		}
	}
	if rate := q.Link.Rate(); rate > 0 {
		left = time.Duration(math.Ceil(float64(bytes)/rate)) * time.Second
	}
	return place, left
}

func (q *Queue) watch() {
	for isNeeded := true; isNeeded; {
		time.Sleep(queuePoll)
		q.change(func() {
			isNeeded = len(q.tickets) > 0
			q.isWatched = isNeeded
		})
	}
}

func (q *Queue) change(apply func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	apply()
	now := time.Now()
	if t := q.findNext(now); q.hasRoomOnLink(now, t) {
		t.enter(copying, now)
		close(t.turn)
	}
	q.admitNext(now)
}

func (t *Ticket) enter(s stage, now time.Time) { t.stage, t.since, t.movedAt = s, now, now }

func (t *Ticket) isStuck(now time.Time) bool { return now.Sub(t.movedAt) >= stuck }

// admitNext counts only those in front, so an important VM that comes late is launched at once.
func (q *Queue) admitNext(now time.Time) {
	ahead := 0
	for _, t := range q.tickets {
		if t.stage == waiting && ahead <= q.Width && now.Sub(t.since) >= gathering {
			t.enter(launching, now)
			t.request.Admit()
		}
		if t.stage != copying && (t.stage != launching || !t.isStuck(now)) {
			ahead++
		}
	}
}

func (q *Queue) hasRoomOnLink(now time.Time, next *Ticket) bool {
	if next == nil {
		return false
	}
	wasFull, hadSlack := q.Link.JudgeLoad()
	var ages []time.Duration // of the copies that move
	for _, t := range q.tickets {
		if t.stage != copying {
			continue
		}
		if done, _ := t.request.Measure(); done != t.done {
			t.done, t.movedAt = done, now
		}
		if (wasFull || t.request.Order < next.request.Order) && now.Sub(t.since) < starting {
			return false
		}
		if !t.isStuck(now) {
			ages = append(ages, now.Sub(t.since))
		}
	}
	if len(ages) == 0 {
		return true
	}
	return slices.Min(ages) >= long<<(2*min(len(ages)-1, 2)) || len(ages) < q.Width && (!wasFull || hadSlack)
}

// findNext lets a copy pass one whose QEMU is slower to start only if both have the same order.
func (q *Queue) findNext(now time.Time) *Ticket {
	awaited := math.MaxInt
	for _, t := range q.tickets {
		switch {
		case t.request.Order > awaited:
			return nil
		case t.stage == ready:
			return t
		case t.stage == waiting, t.stage == launching && !t.isStuck(now):
			awaited = t.request.Order
		}
	}
	return nil
}
