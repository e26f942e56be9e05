package carry

// This file fetches a CD image that a VM gets only at its next start, after a change of its
// settings. Any of the VM's hosts may have that image, so they are asked in turn.

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"
)

// NextCDRoute is where a host serves an image that a VM gets at its next start. The query has its
// path.
const NextCDRoute = "GET /v1/pairs/{name}/next-cdrom"

// retryAfter is how long a failed search is reported before a new one begins.
const retryAfter = 10 * time.Second

// progress counts what is written to it.
type progress struct{ done, size atomic.Int64 }

func (p *progress) Write(b []byte) (int, error) {
	p.done.Add(int64(len(b)))
	return len(b), nil
}

// search is one attempt to fetch an image from the VM's other hosts.
type search struct {
	progress
	err     error
	endedAt time.Time // zero while it runs
}

// CDSeeker fetches the images of pending settings, from whichever host has them. The zero value is
// ready to use.
type CDSeeker struct {
	mu       sync.Mutex
	searches map[string]*search // by path, until they succeed
}

// Seek begins to fetch an image unless that is under way. It returns the progress, or the error of
// a search that has failed within retryAfter.
func (s *CDSeeker) Seek(ctx context.Context, vm, path string, hosts []http.RoundTripper) (percent int64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if last := s.searches[path]; last != nil && (last.endedAt.IsZero() || time.Since(last.endedAt) < retryAfter) {
		return 100 * last.done.Load() / max(last.size.Load(), 1), last.err
	}
	if s.searches == nil {
		s.searches = map[string]*search{}
	}
	now := new(search)
	s.searches[path] = now
	go func() {
		err := errors.New("the VM has no other host")
		for i := 0; i < len(hosts) && err != nil; i++ {
			now.done.Store(0)
			err = fetch(ctx, hosts[i], "http://colod/v1/pairs/"+vm+"/next-cdrom?path="+url.QueryEscape(path), path, 0, &now.progress)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if now.err, now.endedAt = err, time.Now(); err == nil {
			delete(s.searches, path)
		}
	}()
	return 0, nil
}

// IsBusy reports whether an image is being fetched.
func (s *CDSeeker) IsBusy(path string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.searches[path] != nil && s.searches[path].endedAt.IsZero()
}
