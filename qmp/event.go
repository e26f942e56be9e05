package qmp

import (
	"encoding/json"
	"sync"
	"time"
)

// This file has the events that QEMU sends on its monitor, and delivers each event to all
// subscribers.

// Names of the events that colod acts on (QEMU qapi/run-state.json, qapi/migration.json).
const (
	EventStop      = "STOP"      // vCPUs are paused
	EventResume    = "RESUME"    // stamped before devices and vCPUs start again
	EventShutdown  = "SHUTDOWN"  // see [ShutdownReason]
	EventReset     = "RESET"     // the VM was reset, by itself or by command
	EventColoExit  = "COLO_EXIT" // see [ColoExit]
	EventWatchdog  = "WATCHDOG"  // the VM did not feed its watchdog device; data: action
	EventMigration = "MIGRATION"
	EventSuspend   = "SUSPEND" // the VM suspended itself to RAM
	EventWakeup    = "WAKEUP"  // ... and runs again

	EventPanicked    = "GUEST_PANICKED"    // the guest's operating system has crashed
	EventCrashloaded = "GUEST_CRASHLOADED" // ... and saves a dump of its memory (kdump)

	// EventReconnected is colod's own event: the monitor connection was lost, and is there again.
	// Events may be missing. Its data is the reason, a string.
	EventReconnected = "COLOD_RECONNECTED"
)

// Event is one asynchronous message of QEMU.
type Event struct {
	Name string
	// Time is QEMU's timestamp: CLOCK_REALTIME of QEMU's host, microseconds. Timestamps of two
	// hosts are not comparable.
	Time time.Time
	Data json.RawMessage // the event's data object; nil when it has none
}

// ShutdownReason returns the cause of a SHUTDOWN event, such as guest-shutdown, host-qmp-quit,
// guest-reset or host-signal, and whether the guest asked for it; "" for any other event.
func (e Event) ShutdownReason() (reason string, vm bool) {
	if e.Name != EventShutdown {
		return "", false
	}
	var d struct {
		Reason string `json:"reason"`
		Guest  bool   `json:"guest"`
	}
	_ = json.Unmarshal(e.Data, &d) // unreadable data gives no reason
	return d.Reason, d.Guest
}

// PlannedEnd reports whether the event says that the VM ends because its operating system or an
// operator wanted it to, so that no takeover may follow: a VM that was switched off must not come
// back to life.
func (e Event) PlannedEnd() bool {
	switch reason, _ := e.ShutdownReason(); reason {
	case "guest-shutdown", "host-qmp-quit", "guest-reset":
		return true
	default:
		return false
	}
}

// ColoExit returns mode (primary or secondary) and reason (request or error) of a COLO_EXIT event.
func (e Event) ColoExit() (mode, reason string) {
	if e.Name != EventColoExit {
		return "", ""
	}
	var d struct{ Mode, Reason string }
	_ = json.Unmarshal(e.Data, &d)
	return d.Mode, d.Reason
}

// Subscription receives events in QEMU's order, from the moment it was made.
type Subscription struct {
	// C is closed when the subscription ends; Err then says why.
	C <-chan Event

	c    chan Event
	quit chan struct{} // closed by Close
	from *fanout

	// Guarded by from.mu:
	err  error
	done bool
	left bool    // nobody reads any more
	late []Event // events that do not fit into c yet, and are moved there later; nil if there are none
}

// Err returns nil while the subscription is live and after Close, [ErrOverflow] when the subscriber
// was too slow, [ErrClosed] when the monitor ended.
func (s *Subscription) Err() error {
	s.from.mu.Lock()
	defer s.from.mu.Unlock()
	return s.err
}

// Close ends the subscription and closes C. It may be called more than once.
func (s *Subscription) Close() {
	s.from.mu.Lock()
	defer s.from.mu.Unlock()
	if !s.left {
		s.left = true
		close(s.quit)
	}
	s.from.end(s, nil)
}

// fanout hands each event to every subscriber without ever waiting for one of them: replies queue
// behind events on the same socket. What a slow subscriber has not taken is kept for it.
type fanout struct {
	mu     sync.Mutex
	subs   map[*Subscription]struct{}
	run    Event // the newest STOP or RESUME
	closed error
}

const (
	defaultQueue = 1024    // events; COLO makes two per checkpoint and side
	mostLate     = 1 << 18 // events kept for a subscriber that does not read at all, some 50 MB
)

func (f *fanout) subscribe(n int) *Subscription {
	if n <= 0 {
		n = defaultQueue
	}
	s := &Subscription{c: make(chan Event, n), quit: make(chan struct{}), from: f}
	s.C = s.c
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed != nil {
		f.end(s, f.closed)
		return s
	}
	if f.subs == nil {
		f.subs = make(map[*Subscription]struct{})
	}
	f.subs[s] = struct{}{}
	return s
}

// end needs f.mu.
func (f *fanout) end(s *Subscription, err error) {
	if s.done {
		return
	}
	s.done, s.err = true, err
	delete(f.subs, s)
	if s.late == nil {
		close(s.c)
	}
}

// catchUp moves late events to their subscriber until there are none.
func (s *Subscription) catchUp() {
	for {
		s.from.mu.Lock()
		if len(s.late) == 0 {
			s.late = nil
			if s.done {
				close(s.c)
			}
			s.from.mu.Unlock()
			return
		}
		e := s.late[0]
		s.late = s.late[1:]
		s.from.mu.Unlock()
		select {
		case s.c <- e:
		case <-s.quit:
			close(s.c)
			return
		}
	}
}

func (f *fanout) publish(e Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if e.Name == EventStop || e.Name == EventResume {
		f.run = e
	}
	for s := range f.subs {
		if s.late == nil {
			select {
			case s.c <- e:
				continue
			default:
				go s.catchUp()
			}
		}
		if len(s.late) == mostLate {
			f.end(s, ErrOverflow)
			continue
		}
		s.late = append(s.late, e)
	}
}

func (f *fanout) newestRun() Event {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.run
}

func (f *fanout) close(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed != nil {
		return
	}
	f.closed = err
	for s := range f.subs {
		f.end(s, err)
	}
}
