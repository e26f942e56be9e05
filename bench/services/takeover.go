package services

import (
	"errors"
	"slices"
	"sync"
	"time"

	"colod/bench/rig"
)

// This file measures a takeover while real clients use the VM's Debian servers (loads.go). It
// counts the failed operations, and times how long the VM stays unprotected.

const (
	callsTitle   = "A takeover: SIP beside a busy PostgreSQL"
	streamsTitle = "A takeover: all services over TCP at once"

	untilProtected = "from the loss until protected"
	// The VM is lost so long after the clients have begun. They go on for takeoverLength in all.
	lossAfter      = 4 * time.Second
	takeoverLength = 20 * time.Second
	// Calls fail only now and then, so their takeover is repeated.
	callsTakeovers = 3
)

// measureTakeovers kills the primary's QEMU under clients.
func (r *runner) measureTakeovers(t *rig.TB, g *vm) {
	for range r.RoundsOr(callsTakeovers, 1) {
		r.measureTakeover(t, g, callsTitle, "sip", "postgresql")
	}
	if g.isBase() {
		return
	}
	if bad := r.measureTakeover(t, g, streamsTitle, "https-kept", "postgresql", "mariadb", "mqtt", "smb", "nfs", "modbus"); len(bad) > 0 {
		t.Errorf("%d operations over TCP failed in a takeover, the first: %s", len(bad), bad[0])
	}
}

// measureTakeover returns why operations have failed.
func (r *runner) measureTakeover(t *rig.TB, g *vm, title string, names ...string) (bad []string) {
	system, st := g.system, g.awaitProtected(t, 0)
	outcomes, errs := make([]outcome, len(names)), make([]error, len(names))
	var running sync.WaitGroup
	defer running.Wait()
	for i, name := range names {
		running.Go(func() { outcomes[i], errs[i] = g.runClients(t, name, countClients(name), takeoverLength) })
	}
	time.Sleep(lossAfter)
	lost := time.Now()
	_, err := g.Fault(t.Context(), "kill-vm", st.Speaker)
	t.Must(err)
	g.awaitProtected(t, st.Generation)
	took := time.Since(lost)
	running.Wait()
	t.Must(errors.Join(errs...))
	for i, o := range outcomes {
		for _, why := range o.bad {
			bad = append(bad, names[i]+": "+why)
		}
		t.Logf("takeover, %s: %s: %d operations, longest wait %.0f ms, %d failed %q", system, names[i], len(o.waits), slices.Max(o.waits), len(o.bad), o.bad[:min(len(o.bad), 3)])
	}
	add := r.adder(title, system)
	add(failed, "", "less", float64(len(bad)))
	add(untilProtected, "s", "less", took.Seconds())
	t.Logf("takeover, %s: protected after %.1f s", system, took.Seconds())
	return bad
}
