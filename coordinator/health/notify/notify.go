package notify

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/health/alerts"
	"colod/coordinator/health/metrics"
	"colod/internal/util/bounded"
	"colod/internal/util/statefile"
	"colod/internal/util/termsafe"
)

// This file is the Notifier, which queues messages and retries them. Core (core.go) decides which
// messages about VMs are due, and alertTracker (alerts.go) does so for alerts. A finding is an
// alert's condition that holds now (package alerts). A verdict is the VM's state as colod status
// shows it. A way is mail, the webhook or a command.

// Limits of the queue of messages, and of the pause between two attempts.
const (
	maxWaiting = 20
	maxAge     = 3 * 24 * time.Hour
	firstRetry = 10 * time.Second
	lastRetry  = longOutage // a message about an outage may be in the queue
)

// closeWait is how long Close waits for the outcome of an attempt. Without the wait, a receiver
// that already has the message would get it twice.
const closeWait = 2 * time.Second

const fileKind = "colod-notify-1"

// Options of a notifier.
type Options struct {
	Config   *config.Notify
	Host     string
	StateDir string
	Log      zerolog.Logger
	Look     func() []VM // returns the state of all VMs; may take long
	// Snapshot returns the host's latest metrics, from which alerts are derived. It may be nil, or
	// return nil.
	Snapshot func() *metrics.Snapshot
	// IsTrial reports whether a VM is a trial's, whose faults are made on purpose. It may be nil.
	IsTrial func(vm string) bool
	// Judge returns the VMs with their verdicts. It asks other hosts, so it is called only for a
	// message. It may be nil.
	Judge func() []api.PairStatus
}

// Notifier watches the VMs and the alerts, and sends messages about them. Each way of sending has
// its own goroutine, and so has the writing of the state file. So nothing slow delays another way,
// or colod. A nil Notifier does nothing.
type Notifier struct {
	opt    Options
	ways   []*way
	cancel context.CancelFunc
	work   sync.WaitGroup
	dirty  chan struct{}
	finder alerts.Evaluator // only for checkAlerts

	mu      sync.Mutex
	core    *Core
	tracker *alertTracker
	waiting []waiting // oldest first
}

// way is one configured way of sending: mail, webhook or command.
type way struct {
	name string
	send sender
	wake chan struct{}
	err  error // of the last attempt; guarded by Notifier.mu
}

// waiting is a message that not all ways have sent.
type waiting struct {
	Message Message  `json:"message"`
	Ways    []string `json:"ways"`
	// recipients who still lack a mail that others have received
	Left []string `json:"left,omitempty"`
}

// unread reports whether nobody has received the message yet.
func (n *Notifier) unread(m *waiting) bool { return len(m.Ways) == len(n.ways) && m.Left == nil }

// kept is the content of the state file, which survives a restart of colod.
type kept struct {
	Told    map[string]Told         `json:"told"`
	Waiting []waiting               `json:"waiting,omitempty"`
	Alerts  map[string]trackedAlert `json:"alerts,omitempty"`
	Read    bookmarks               `json:"read"`
}

// Start starts a Notifier. It returns nil if no recipient is configured.
func Start(o Options) *Notifier {
	if !o.Config.Used() {
		return nil
	}
	n := &Notifier{opt: o, dirty: make(chan struct{}, 1)}
	// Without a state file that has bookmarks, what happened before now gets no message.
	k := kept{Read: bookmarks{time.Now(), map[string]int64{}}}
	if err := statefile.Read(n.file(), fileKind, &k); err != nil && !errors.Is(err, fs.ErrNotExist) {
		o.Log.Warn().Err(err).Msg("what was sent before is not known: a message may be repeated")
	}
	n.core, n.waiting = NewCore(o.Config.After.D(), k.Told), k.Waiting
	n.core.read = k.Read
	signal(n.dirty)
	n.tracker = newAlertTracker(o.Config.After.D(), k.Alerts)
	maps.DeleteFunc(n.tracker.tracked, func(_ string, a *trackedAlert) bool {
		return a.Open != nil && slices.Contains(o.Config.Ignore, a.Open.Name)
	})
	all := senders(o.Config, o.Host)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		n.ways = append(n.ways, &way{name: name, send: all[name], wake: make(chan struct{}, 1)})
	}
	for i := range n.waiting { // a way may have gone from the configuration
		n.waiting[i].Ways = slices.DeleteFunc(n.waiting[i].Ways, func(name string) bool { return all[name] == nil })
	}
	n.clear()
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	var changing sync.WaitGroup
	changing.Go(func() { everySecond(ctx, n.checkVMs) })
	if o.Snapshot != nil { // its own goroutine, because Look may wait for the witness
		changing.Go(func() { everySecond(ctx, n.checkAlerts) })
	}
	for _, w := range n.ways {
		changing.Go(func() { n.deliver(ctx, w) })
	}
	saving, saved := context.WithCancel(context.Background())
	n.work.Go(func() { changing.Wait(); saved() })
	n.work.Go(func() { n.save(saving) })
	return n
}

// Close ends the Notifier. Queued messages are stored for the next start.
func (n *Notifier) Close() {
	if n == nil {
		return
	}
	n.cancel()
	n.work.Wait()
}

// Told returns what the last message said about each VM, for the other hosts. A VM is left out
// while nobody has received its message yet.
func (n *Notifier) Told() map[string]Told {
	if n == nil {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	told := n.core.Told()
	for i := range n.waiting {
		if m := &n.waiting[i]; n.unread(m) {
			for _, e := range m.Message.Events {
				delete(told, e.VM)
			}
		}
	}
	return told
}

// Heard merges what another host has reported to people.
func (n *Notifier) Heard(told map[string]Told) {
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.core.Heard(told)
}

func everySecond(ctx context.Context, check func(context.Context)) {
	for tick := time.Tick(time.Second); ctx.Err() == nil; {
		check(ctx)
		select {
		case <-ctx.Done():
		case <-tick:
		}
	}
}

// checkVMs queues the message that is due, with the verdicts of its VMs.
func (n *Notifier) checkVMs(ctx context.Context) {
	vms, now := n.opt.Look(), time.Now()
	if ctx.Err() != nil {
		return
	}
	n.mu.Lock()
	n.retractOutages(vms)
	isDue := n.core.observe(now, vms)
	n.mu.Unlock()
	if !isDue {
		return
	}
	var judged []api.PairStatus
	if n.opt.Judge != nil {
		judged = n.opt.Judge()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	events := n.core.Step(now, vms)
	for i := range events {
		if j := slices.IndexFunc(judged, func(st api.PairStatus) bool { return st.Pair == events[i].VM }); j >= 0 {
			events[i].Verdict = judged[j].Verdict
		}
	}
	if len(events) > 0 {
		n.add(write(n.opt.Host, now, events))
	}
}

// checkAlerts evaluates the table of alerts, and queues the message that is due.
func (n *Notifier) checkAlerts(context.Context) {
	snapshot, now := n.opt.Snapshot(), time.Now()
	if snapshot == nil {
		return
	}
	findings := slices.DeleteFunc(n.finder.Evaluate(now, snapshot), func(f alerts.Finding) bool {
		return n.opt.IsTrial != nil && n.opt.IsTrial(f.VM) || slices.Contains(n.opt.Config.Ignore, f.Name)
	})
	n.mu.Lock()
	defer n.mu.Unlock()
	if due := n.tracker.step(now, findings); len(due) > 0 {
		n.add(writeAlerts(n.opt.Host, now, due))
	}
}

// retractOutages removes unsent "not served" events from the queue if another host does serve the
// VM. This host was then cut off, also from its receivers, and the other host has reported what
// happened. The caller holds the lock.
func (n *Notifier) retractOutages(vms []VM) {
	for _, g := range vms {
		// Skip a VM whose condition this host reports, or that is still not served.
		if g.Ours || g.Condition.harm() == NotServed.harm() {
			continue
		}
		for i := range n.waiting {
			m := &n.waiting[i]
			right := slices.DeleteFunc(slices.Clone(m.Message.Events), func(e Event) bool { return e.VM == g.Name && e.Condition == NotServed })
			if !n.unread(m) || len(right) == len(m.Message.Events) {
				continue
			}
			n.core.Forget(g.Name)
			if len(right) == 0 {
				m.Ways = nil
			} else {
				m.Message = write(n.opt.Host, m.Message.Time, right)
			}
			signal(n.dirty)
		}
		n.clear()
	}
}

// clear removes the messages from the queue that no way has to send any more. The caller holds the
// lock.
func (n *Notifier) clear() {
	n.waiting = slices.DeleteFunc(n.waiting, func(m waiting) bool { return len(m.Ways) == 0 })
}

// add puts a message in the queue. The caller holds the lock.
func (n *Notifier) add(m Message) {
	n.opt.Log.Info().Str("subject", m.Subject).Msg("a message is sent")
	w := waiting{Message: m}
	for _, way := range n.ways {
		w.Ways = append(w.Ways, way.name)
		signal(way.wake)
	}
	n.waiting = append(n.waiting, w)
	for len(n.waiting) > maxWaiting { // alerts are dropped before messages about VMs
		n.drop(max(slices.IndexFunc(n.waiting, func(m waiting) bool { return len(m.Message.Alerts) > 0 }), 0))
	}
	signal(n.dirty)
}

// drop removes a message from the queue undelivered. The caller holds the lock.
func (n *Notifier) drop(i int) {
	n.opt.Log.Error().Str("subject", n.waiting[i].Message.Subject).Strs("ways", n.waiting[i].Ways).Msg("a message could not be delivered, and is dropped")
	n.waiting = slices.Delete(n.waiting, i, i+1)
}

func signal(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// next returns the oldest message that a way still has to send, except those that its receiver has
// refused.
func (n *Notifier) next(w *way, refused map[string]bool) (Message, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for len(n.waiting) > 0 && time.Since(n.waiting[0].Message.Time) > maxAge {
		n.drop(0)
	}
	for _, m := range n.waiting {
		if slices.Contains(m.Ways, w.name) && !refused[m.Message.ID] {
			m.Message.left = m.Left
			return m.Message, true
		}
	}
	return Message{}, false
}

// deliver sends the queued messages on one way, one at a time. A refused message is sent again
// later, and does not delay the others.
func (n *Notifier) deliver(ctx context.Context, w *way) {
	pause, refused := firstRetry, map[string]bool{}
	var again <-chan time.Time // the end of the pause
	sending, abort := context.WithCancel(context.Background())
	defer abort()
	abandoned, abandon := context.WithCancel(context.Background())
	defer abandon()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(closeWait, abort); time.AfterFunc(2*closeWait, abandon) })()
	for ctx.Err() == nil {
		wake := w.wake
		if m, ok := n.next(w, refused); ok {
			// A command or a file on a mount that hangs must not hold up Close.
			answer, err := bounded.Await(abandoned, func() (string, error) { return attempt(sending, w, m) })
			if err != nil && sending.Err() != nil {
				return
			}
			n.noteAttempt(w, m.ID, answer, err)
			if err == nil {
				pause = firstRetry
				continue
			}
			if errors.As(err, new(*refusal)) {
				refused[m.ID] = true
				continue
			}
			wake = nil // the receiver is down, so a new message does not end the pause
		}
		if again == nil && (wake == nil || len(refused) > 0) {
			again, pause = time.After(pause), min(2*pause, lastRetry)
		}
		select {
		case <-ctx.Done():
			return
		case <-wake:
		case <-again:
			again = nil
			clear(refused)
		}
	}
}

func attempt(ctx context.Context, w *way, m Message) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	answer, err := w.send(ctx, m)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = fmt.Errorf("no answer within %s: %w", limit, err)
	}
	return answer, err
}

// noteAttempt logs the outcome of an attempt to send a message, and updates the queue.
func (n *Notifier) noteAttempt(w *way, id, answer string, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	r := new(refusal)
	if errors.As(err, &r); err != nil && (w.err == nil || w.err.Error() != err.Error()) {
		what := "a message cannot be delivered, and is sent again later"
		if r.taken {
			what = "a message was not delivered to everybody"
		}
		n.opt.Log.Warn().Str("way", w.name).Str("error", termsafe.Foreign(err.Error())).Msg(what)
	}
	if err != nil {
		w.err = err
		if !r.taken {
			return
		}
	} else {
		n.opt.Log.Info().Str("way", w.name).Str("answer", answer).Msg("a message was delivered")
	}
	for i := range n.waiting {
		switch m := &n.waiting[i]; {
		case m.Message.ID != id:
		case len(r.later) > 0:
			m.Left = r.later
		default:
			m.Ways = slices.DeleteFunc(m.Ways, func(name string) bool { return name == w.name })
		}
	}
	n.clear()
	if err == nil && n.count(w) == 0 {
		w.err = nil
	}
	signal(n.dirty)
}

// count is how many messages a way has still to send. The caller holds the lock.
func (n *Notifier) count(w *way) (count int) {
	for _, m := range n.waiting {
		if slices.Contains(m.Ways, w.name) {
			count++
		}
	}
	return count
}

func (n *Notifier) file() string { return filepath.Join(n.opt.StateDir, "notify") }

// save writes the state file after each change, and once more when ctx ends.
func (n *Notifier) save(ctx context.Context) {
	failed := false
	for ended := false; !ended; {
		select {
		case <-ctx.Done():
			ended = true
		case <-n.dirty:
		}
		n.mu.Lock()
		k := kept{Told: n.core.Told(), Waiting: slices.Clone(n.waiting), Alerts: n.tracker.stored(), Read: n.core.read}
		k.Read.Orders = maps.Clone(k.Read.Orders)
		for i := range k.Waiting {
			k.Waiting[i].Ways = slices.Clone(k.Waiting[i].Ways)
		}
		n.mu.Unlock()
		err := statefile.Write(n.file(), fileKind, k)
		if err != nil && !failed {
			n.opt.Log.Warn().Err(err).Msg("messages that wait may be lost or repeated when colod is restarted")
		}
		failed = err != nil
	}
}

// Problems returns a check for each way. The check returns why messages cannot be sent on that way,
// or nil if the way works.
func (n *Notifier) Problems() map[string]func(context.Context) error {
	if n == nil {
		return nil
	}
	all := map[string]func(context.Context) error{}
	for _, w := range n.ways {
		all[w.name] = func(context.Context) error {
			n.mu.Lock()
			defer n.mu.Unlock()
			if w.err == nil {
				return nil
			}
			text := termsafe.Foreign(w.err.Error())
			if count := n.count(w); count > 0 {
				text = fmt.Sprintf("%d message(s) wait: %s", count, text)
			}
			return errors.New(text)
		}
	}
	return all
}

// Test sends a test message on all ways at the same time.
func (n *Notifier) Test(ctx context.Context) ([]api.NotifyTry, error) {
	if n == nil {
		return nil, errors.New("messages have no recipient: add notify to the configuration of this host, and run colod reload")
	}
	m := test(n.opt.Host, time.Now())
	all := make([]api.NotifyTry, len(n.ways))
	var wg sync.WaitGroup
	for i, w := range n.ways {
		wg.Go(func() {
			answer, err := attempt(ctx, w, m)
			if err != nil {
				answer = termsafe.Foreign(err.Error())
			}
			all[i] = api.NotifyTry{Way: w.name, OK: err == nil, Answer: answer}
		})
	}
	wg.Wait()
	return all, nil
}
