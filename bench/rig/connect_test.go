package rig

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"colod/internal/test/must"
)

// TestLostSYNCountsAndDelaysNoOther: one handshake takes a second. That is the longest wait, and
// the client keeps opening connections meanwhile.
func TestLostSYNCountsAndDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int32
		dial := func(context.Context) (net.Conn, error) {
			if dials.Add(1) == 3 {
				time.Sleep(time.Second)
			}
			client, server := net.Pipe()
			go io.Copy(server, server)
			return client, nil
		}
		var all []Exchange
		must.OK(t, Run(t.Context(), "probe", t.Logf, func(t *TB) {
			p := startConnecting(t, dial)
			time.Sleep(11 * connectEvery)
			all = p.Stop(t)
		}))
		if wait := LongestWait(all); len(all) < 10 || wait != 1000 {
			t.Errorf("%d exchanges, and the longest wait is %g ms", len(all), wait)
		}
	})
}
