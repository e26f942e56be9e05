package copies

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"
)

// This file orders the first copies with which a host protects its VMs.
//
// A copy needs two permissions. After its admission, the other host reserves room and launches its
// QEMU. When the copy then gets the link, data flows. So the next secondary is ready when the link
// becomes free.
//
// A first copy sends a VM's memory and disks to a new secondary. Copies that share the network link
// slow each other down, so the queue lets only a few send at once.

const (
	queuePoll = 20 * time.Millisecond
	// gathering is the least wait for admission, so that VMs which ask at about the same time are
	// sorted first.
	gathering = 50 * time.Millisecond
	// starting is the time between the starts of two copies, so that one sends while the other
	// prepares or compresses.
	starting = time.Second
	// stuck is the time without progress after which a copy no longer delays the others.
	stuck = 5 * time.Second
	// long is how long a single copy has the link to itself. Each further running copy makes that
	// time four times as long, so that many large VMs do not all end up being copied at once.
	long = 30 * time.Second
)

// Link is the network link that the copies share. [Pacer] implements it.
type Link interface {
	JudgeLoad() (wasFull, hadSlack bool)
	Rate() float64 // bytes per second; 0 if unknown
}

// Queue decides when each of a host's copies may begin. It is safe for concurrent use.
type Queue struct {
	Link Link
	// Width is how many copies may share a link that a single copy does not fill. One more
	// secondary than that is launched ahead.
	Width int

	mu        sync.Mutex
	tickets   []*Ticket // by rank, then by arrival
	isWatched bool
}

// Request describes a copy. Its functions must not block, or call the queue.
type Request struct {
	Order   int                       // start.order; lower numbers go first, and 0 goes last
	Measure func() (done, left int64) // bytes; for done, only changes matter
	Admit   func()                    // is called when the secondary may be launched
}

// stage is how far a copy has come in the queue.
type stage uint8

const (
	waiting stage = iota // for its admission
	// launching: the copy is admitted, and the other host launches its QEMU.
	launching
	// ready: the secondary is ready, and the copy waits for the link.
	ready
	// copying: the copy has the link.
	copying
)

// Ticket is a place in the queue.
type Ticket struct {
	queue   *Queue
	request Request
	turn    chan struct{} // is closed when the copy gets the link

	stage          stage
	since, movedAt time.Time // when the stage began, and when the copy last made progress
	done           int64     // the last result of Request.Measure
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

// AskForLink reports that the secondary is ready. The channel is closed when the copy may send its
// data.
func (t *Ticket) AskForLink() <-chan struct{} {
	t.queue.change(func() { t.stage = max(t.stage, ready) })
	return t.turn
}

// Leave gives the place up. It may be called more than once.
func (t *Ticket) Leave() {
	q := t.queue
	q.change(func() { q.tickets = slices.DeleteFunc(q.tickets, func(o *Ticket) bool { return o == t }) })
}

// Locate returns this copy's place among the waiting copies, counted from 1, and how long all
// copies will take. place is 0 if this copy waits for no other, and left is 0 if it is not known.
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

// change calls apply under the lock, and then lets the copies advance that may.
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

// admitNext admits the waiting copies that have at most Width others in front of them. It counts
// only copies in front, so an important VM that comes late is launched at once.
func (q *Queue) admitNext(now time.Time) {
	ahead := 0
	for _, t := range q.tickets {
		if t.stage == waiting && ahead <= q.Width && now.Sub(t.since) >= gathering {
			t.enter(launching, now)
			t.request.Admit()
		}
		// A copy that sends is no longer in front, and neither is one whose launch is stuck.
		if t.stage != copying && (t.stage != launching || !t.isStuck(now)) {
			ahead++
		}
	}
}

// hasRoomOnLink reports whether next may begin to send beside the copies that are running.
func (q *Queue) hasRoomOnLink(now time.Time, next *Ticket) bool {
	if next == nil {
		return false
	}
	wasFull, hadSlack := q.Link.JudgeLoad()
	var ages []time.Duration // of the copies that make progress
	for _, t := range q.tickets {
		if t.stage != copying {
			continue
		}
		if done, _ := t.request.Measure(); done != t.done {
			t.done, t.movedAt = done, now
		}
		// A copy that has just begun gets a head start if the link is full, or if it is more
		// important than next.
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
	// next may join one running copy after 30 s, two after 2 minutes, and more after 8 minutes,
	// counted from the start of the youngest. Before that, it needs a free place and room on the
	// link.
	hasWaitedLong := slices.Min(ages) >= long<<(2*min(len(ages)-1, 2))
	return hasWaitedLong || len(ages) < q.Width && (!wasFull || hadSlack)
}

// findNext returns the ready copy whose turn is next, or nil. A copy may overtake one whose QEMU is
// slower to start only if both have the same order.
func (q *Queue) findNext(now time.Time) *Ticket {
	// awaited is the order of an earlier copy that is not ready yet. Higher orders wait for that
	// copy.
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
