// Package fallback is the one way in which colod says that it works in a slower or weaker way than
// the manual describes. The table of kinds feeds the status, colod doctor, the log and
// docs/reference/fallbacks.md.
//
// A [Set] travels in a context, because a fallback lasts as long as the thing that it concerns: the
// daemon, a VM's QEMU, or a session between two hosts. Whoever has that context reports it, and
// nobody has to take it back.
//
// A slower way is no fallback if the user has chosen it, cannot change it, or loses very little by
// it. Examples are a snapshot without reflinks, and a kernel that gives colod no huge pages.
package fallback

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"
)

// Fallback is a way in which colod works slower or weaker at present than its manual says.
type Fallback struct {
	Name   string    `json:"name"`           // stable; see docs/reference/fallbacks.md
	Node   string    `json:"node,omitempty"` // the other host of the VM, if the fallback is there
	Effect string    `json:"effect"`         // what is off
	Cause  string    `json:"cause"`
	Fix    string    `json:"fix"`
	Since  time.Time `json:"since"`
}

// String returns the effect and the cause as one line.
func (f Fallback) String() string {
	if f.Node != "" {
		return "on host " + f.Node + ", " + f.Effect + ": " + f.Cause
	}
	return f.Effect + ": " + f.Cause
}

// logEvery keeps a fallback that comes and goes, or returns with each session, from filling the
// log.
const logEvery = time.Hour

// Set holds the fallbacks of a host or of one VM. It is safe for concurrent use.
type Set struct {
	log zerolog.Logger

	mu      sync.Mutex
	reports map[*Kind]*report
}

// report is the newest one of its kind.
type report struct {
	cause   string
	since   time.Time
	logged  time.Time
	scope   context.Context // nil: it was cleared
	expires time.Time       // zero: with the scope
}

func (r *report) isActive(now time.Time) bool {
	return r.scope != nil && r.scope.Err() == nil && (r.expires.IsZero() || now.Before(r.expires))
}

// NewSet returns an empty set that writes a warning to log when a fallback begins.
func NewSet(log zerolog.Logger) *Set { return &Set{log: log, reports: map[*Kind]*report{}} }

type contextKey struct{}

// Attach returns a context through which reports reach s.
func (s *Set) Attach(ctx context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, s)
}

// List returns the fallbacks that are in force, in the order of the table. A nil Set has none.
func (s *Set) List() []Fallback {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []Fallback
	now := time.Now()
	for _, k := range kinds {
		if r := s.reports[k]; r != nil && r.isActive(now) {
			all = append(all, Fallback{Name: k.Name, Effect: k.Effect, Cause: r.cause, Fix: k.Fix, Since: r.since.Round(0)})
		}
	}
	return all
}

// Report puts a fallback in force until ctx ends. It replaces an earlier report of the same kind.
// It does nothing if ctx has no Set, or has ended: a failure is then the result of that end.
func (k *Kind) Report(ctx context.Context, cause string) { k.ReportFor(ctx, 0, cause) }

// ReportFor is Report for something that has happened, and need not happen again. It is in force
// for d at most.
func (k *Kind) ReportFor(ctx context.Context, d time.Duration, cause string) {
	cause = strings.ReplaceAll(cause, "\n", "; ") // joined errors have a line each
	s, ok := ctx.Value(contextKey{}).(*Set)
	if ok && ctx.Err() == nil && s.add(ctx, k, d, cause) {
		s.log.Warn().Str("fallback", k.Name).Str("cause", cause).Str("fix", k.Fix).Msg(k.Effect)
	}
}

func (s *Set) add(ctx context.Context, k *Kind, d time.Duration, cause string) (isNews bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, now := s.reports[k], time.Now()
	if r == nil {
		r = &report{}
		s.reports[k] = r
	}
	if !r.isActive(now) {
		r.since = now
		if isNews = r.logged.IsZero() || now.Sub(r.logged) >= logEvery; isNews {
			r.logged = now
		}
	}
	r.cause, r.scope, r.expires = cause, ctx, time.Time{}
	if d > 0 {
		r.expires = now.Add(d)
	}
	return isNews
}

// Clear ends the fallback in the Set of ctx, if it is in force.
func (k *Kind) Clear(ctx context.Context) {
	if s, ok := ctx.Value(contextKey{}).(*Set); ok {
		s.mu.Lock()
		defer s.mu.Unlock()
		if r := s.reports[k]; r != nil {
			r.scope = nil
		}
	}
}

// AddRemote appends to own the fallbacks that the VM's other host has reported, unless own has one
// with the same name.
func AddRemote(own, remote []Fallback, host string) []Fallback {
	for _, f := range remote {
		if !slices.ContainsFunc(own, func(o Fallback) bool { return o.Name == f.Name }) {
			f.Node = host
			own = append(own, f)
		}
	}
	return own
}
