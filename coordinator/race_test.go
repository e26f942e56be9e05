package coordinator

import (
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// A spare host makes and retires the drivers of VMs while clients ask for these VMs, on any route.
// With -race, every access to shared data without its lock is found.
func TestRoutesWhileVMsComeAndGo(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.bare = true
	a := p.start("a")
	p.awaitState("a", "solo", "speaker")
	api := a.daemon.server.Routes()
	q := a.cfg.Pairs[0]
	q.Name, q.Network.Tap = "h", "vm1"
	var wg sync.WaitGroup
	var ended atomic.Bool
	asked := 0
	for _, route := range api.Patterns {
		method, path, _ := strings.Cut(route, " ")
		if !strings.Contains(path, "/pairs/{name}") {
			continue
		}
		asked++
		wg.Go(func() {
			for !ended.Load() { // the body is refused, so that nothing is done
				r := httptest.NewRequest(method, strings.Replace(path, "{name}", "h", 1), strings.NewReader(`{"none":1}`))
				api.ServeHTTP(httptest.NewRecorder(), r)
			}
		})
	}
	for range 3 {
		if err := a.daemon.roster.Add(&q); err != nil {
			t.Error(err)
			break
		}
		a.daemon.roster.Retire(a.daemon.roster.Driver("h"))
	}
	ended.Store(true)
	wg.Wait()
	if asked < 10 {
		t.Errorf("only %d routes were asked", asked)
	}
}
