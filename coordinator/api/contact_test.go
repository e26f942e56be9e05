package api

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"colod/internal/test/must"
)

// shortLimit stands in for SilenceLimit.
const shortLimit = noticeAfter + 2*probeTick

func listen(t *testing.T) (net.Listener, *Client) {
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	must.OK(t, err)
	t.Cleanup(func() { l.Close() })
	return l, newClient(socket, shortLimit)
}

// TestSlowAnswerIsNoSilence: an operation may take any time while the daemon is alive.
func TestSlowAnswerIsNoSilence(t *testing.T) {
	t.Parallel()
	l, c := listen(t)
	go func() {
		_ = http.Serve(l, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			time.Sleep(2*probeEvery + shortLimit)
		}))
	}()
	must.OK(t, c.Stop(t.Context(), false))
}

// TestHandOverOutlastsSilence: a host's shutdown waits for a daemon that is stalled.
func TestHandOverOutlastsSilence(t *testing.T) {
	t.Parallel()
	l, c := listen(t)
	time.AfterFunc(2*probeEvery+shortLimit, func() {
		_ = http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") }))
	})
	_, err := c.HandOver(t.Context(), time.Minute)
	must.OK(t, err)
}

// TestContactReturns: no further request is sent to a silent daemon, and requests work again once
// it answers.
func TestContactReturns(t *testing.T) {
	t.Parallel()
	l, c := listen(t)
	if _, err := c.Status(t.Context()); !errors.Is(err, ErrLostContact) || errors.Is(err, ErrUnreachable) {
		t.Fatalf("a silent daemon: %v", err)
	}
	if err := c.Stop(t.Context(), true); !errors.Is(err, ErrLostContact) {
		t.Fatalf("a second request: %v", err)
	}
	open, _ := probes.Load(c.socket)
	var isStopped atomic.Bool
	go func() {
		_ = http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/stop" {
				isStopped.Store(true)
			}
			fmt.Fprint(w, "{}")
		}))
	}()
	<-open.(*probe).ended
	if _, err := c.Status(t.Context()); err != nil || isStopped.Load() {
		t.Errorf("afterwards: %v, and the daemon has got the request to stop: %v", err, isStopped.Load())
	}
}
