package e2e

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/transfer"
	"colod/internal/test/must"
)

// takeoverLines are shared by eight streams, which keep their queues full.
var takeoverLines = []string{
	"rate=20mbit,rtt=20ms,queue=30ms,loss=0.5%,reorder=1%,duplicate=1%",
	"rate=20mbit,rtt=20ms,queue=30ms,loss=2%",
	"rate=10mbit,rtt=10ms,queue=10ms",
	"rate=10mbit,rtt=20ms,queue=30ms,reorder=5%",
	"rate=10mbit,rtt=5ms,queue=30ms,loss=1%,duplicate=5%",
}

// TestLineTakeovers: uploads, downloads, routed streams and those with NAT, over IPv4 and IPv6,
// all survive each takeover on a bad line. In every second one, they all recover from a loss.
func TestLineTakeovers(t *testing.T) {
	beside(t)
	runLineTakeovers(t, upRouter(t, "linetake", lab.Options{}), rounds(4, 100))
}

// TestLineTakeoversBesideRelease is the same with the base release on one host. The two hosts
// take over in turns.
func TestLineTakeoversBesideRelease(t *testing.T) {
	beside(t)
	old := filepath.Join(t.TempDir(), "colod")
	buildRelease(t, chooseBase(), old)
	opt := lab.Options{Witness: "etcd", Releases: map[string]string{lab.HostB: old}}
	runLineTakeovers(t, upRouter(t, "lineold", opt), rounds(2, 20))
}

func runLineTakeovers(t *testing.T, l *lab.Lab, count int) {
	watch(t, l)
	recoveries := 0
	for round := range count {
		// The hosts take turns, so eight rounds give each one both faults, with and without holes.
		hasHoles := []bool{true, true, false, false}[round%4]
		kind := []string{lab.KillQEMU, lab.KillHost, lab.KillHost, lab.KillQEMU, lab.KillHost, lab.KillQEMU, lab.KillQEMU, lab.KillHost}[round%8]
		text := takeoverLines[round%len(takeoverLines)]
		began := time.Now()
		takeOverOnLine(t, l, text, seed+uint64(round), kind, hasHoles)
		t.Logf("round %d took %.1f s: %s on %s; in recovery: %t", round, time.Since(began).Seconds(), kind, text, hasHoles)
		if hasHoles {
			recoveries++
		}
	}
	record(t, map[string]any{"takeovers": count, "in_recovery": recoveries, "connections": count * len(transfer.ListSpecs())})
}

func takeOverOnLine(t *testing.T, l *lab.Lab, text string, lineSeed uint64, kind string, hasHoles bool) {
	ctx := t.Context()
	before := awaitRoles(t, l, "", "")
	// A lost SYN would only add a second to the round.
	must.OK(t, l.Line().Set(ctx, parseLine(t, plainLine)))
	var transfers []*transfer.Transfer
	for _, spec := range transfer.ListSpecs() {
		transfers = append(transfers, startTransfer(t, l, spec))
	}
	settings := parseLine(t, text)
	settings.Seed = lineSeed
	must.OK(t, l.Line().Set(ctx, settings))
	awaitMoreBytes(t, transfers, 32<<10)
	if hasHoles {
		holed := settings
		holed.Holes = true
		must.OK(t, l.Line().Set(ctx, holed))
		must.Come(t, "a retransmission of each stream", func() bool {
			counts, err := l.Line().ReadCounts(ctx)
			must.OK(t, err)
			return !slices.ContainsFunc(transfers, func(tr *transfer.Transfer) bool { return !slices.Contains(counts.Recovering, tr.Port()) })
		})
	}
	if now := status(t, l); now.Generation != before.Generation || !replicating(now) {
		t.Fatalf("the VM has lost its protection before the fault: %s: %s", now.State, now.Reason)
	}
	fault(t, l, kind, before.Speaker)
	// The old primary can no longer fill the holes.
	must.OK(t, l.Line().Set(ctx, settings))
	if after, _ := awaitPrimary(t, l, before); after.Speaker == before.Speaker {
		t.Fatalf("host %s is still the primary: %s", after.Speaker, after.Reason)
	}
	if kind == lab.KillHost {
		fault(t, l, lab.Heal, before.Speaker)
	}
	awaitMoreBytes(t, transfers, 128<<10)
	for _, tr := range transfers {
		must.OK(t, tr.Finish())
	}
}

// awaitMoreBytes returns when each stream has come that much further.
func awaitMoreBytes(t *testing.T, transfers []*transfer.Transfer, more int64) {
	t.Helper()
	var marks []int64
	for _, tr := range transfers {
		n, err := tr.CountBytes()
		must.OK(t, err)
		marks = append(marks, n)
	}
	for i, tr := range transfers {
		must.OK(t, tr.AwaitBytes(t.Context(), marks[i]+more))
	}
}
