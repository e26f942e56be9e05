package web

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"sync"
	"time"
)

// A request can last for hours, as a console or a stream of events does. So its caller is
// identified again while it lasts, and the request is cut off when the caller's role has lapsed:
// the token was revoked, the session has ended, or the certificate is no longer valid.

// recheckEvery is how often the caller of a request that is under way is identified again.
const recheckEvery = time.Second

// watchedWriter is the ResponseWriter of a request that can be cut off.
type watchedWriter struct {
	http.ResponseWriter
	cancel context.CancelFunc // ends the request's context

	mu       sync.Mutex
	timer    *time.Timer
	conn     net.Conn // nil unless the handler has taken the connection over
	isCut    bool
	isServed bool // the handler has returned, so the ResponseWriter must not be used
}

// watch cuts a request off as soon as hasRole returns false. The handler must use the writer and
// the request that watch returns, and stop must be called when the handler has returned.
func watch(w http.ResponseWriter, r *http.Request, hasRole func() bool) (_ http.ResponseWriter, _ *http.Request, stop func()) {
	ctx, cancel := context.WithCancel(r.Context())
	watched := &watchedWriter{ResponseWriter: w, cancel: cancel}
	watched.mu.Lock()
	defer watched.mu.Unlock()
	watched.timer = time.AfterFunc(recheckEvery, func() { watched.recheck(hasRole()) })
	return watched, r.WithContext(ctx), watched.stop
}

func (w *watchedWriter) recheck(hasRole bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.isServed:
	case hasRole:
		w.timer.Reset(recheckEvery)
	default:
		w.cut()
	}
}

// cut ends the request, even if its handler ignores the context or is blocked by a client that does
// not read. The client gets an error, and so cannot take a part of a response for all of it.
func (w *watchedWriter) cut() {
	w.isCut = true
	// The deadlines fail only on a connection that is closed already.
	if past := time.Unix(1, 0); w.conn == nil {
		_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(past)
	} else {
		// Closing a TLS connection can block, and the deadline ends the client's input at once.
		_ = w.conn.SetDeadline(past)
		w.conn.Close()
	}
	w.cancel()
}

func (w *watchedWriter) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isServed = true
	w.timer.Stop()
	w.cancel()
}

// Unwrap lets http.ResponseController flush the response.
func (w *watchedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// Hijack implements http.Hijacker. It keeps the connection, so that cut can close it.
func (w *watchedWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isCut { // net/http would clear the deadline
		return nil, nil, net.ErrClosed
	}
	conn, buf, err := http.NewResponseController(w.ResponseWriter).Hijack()
	w.conn = conn
	return conn, buf, err
}
