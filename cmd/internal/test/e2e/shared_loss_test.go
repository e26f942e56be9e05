package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/image"
)

// load is what clients do while a QEMU or a host is lost: eight connections with numbered bytes,
// half of them over IPv6, an upload and a download.
func load() []client.Load {
	var loads []client.Load
	for i := range 8 {
		l := client.Load{Kind: client.Echo, Name: fmt.Sprintf("echo%d", i), Rate: 40 << 10}
		if i%2 == 1 {
			l.Host = image.IPv6
		}
		loads = append(loads, l)
	}
	return append(loads,
		client.Load{Kind: client.Upload, Size: 2 << 20, Rate: 1 << 20},
		client.Load{Kind: client.Download, Size: 2 << 20, Rate: 1 << 20, Host: image.IPv6})
}

// watched runs clients around something that happens to the lab, checks that
// none of them lost anything, and returns the longest pause that one saw, in ms:
// from the moment that happen marks until each heard something again, and all in
// all, the building of a new twin included.
func watched(t *testing.T, l *lab.Lab, loads []client.Load, after time.Duration, happen func(mark func())) (gap, longest float64) {
	t.Helper()
	s := begin(t, l, working, loads...)
	unbroken(t, s, "before") // what is seen while connecting is not what the fault costs
	var err error
	var before []client.Report
	var late time.Duration // of the mark
	happen(func() {
		start := time.Now()
		before, err = s.Mark()
		late = time.Since(start)
	})
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(after)
	marked, err := s.Mark()
	if err != nil {
		t.Fatal(err)
	}
	for i, r := range finished(t, s) {
		longest = max(longest, marked[i].PauseMS)
		if before != nil && r.Kind != client.Upload {
			// An upload hears the kernel's word for room in its own buffer.
			gap = max(gap, marked[i].FirstMS+float64(late.Microseconds())/1000)
		}
	}
	return gap, longest
}

// awaitPrimary waits until the ownership record has a later generation than before.
func awaitPrimary(t *testing.T, l *lab.Lab, before *lab.Status) (*lab.Status, time.Duration) {
	t.Helper()
	start := time.Now()
	for {
		st, err := l.Status(t.Context())
		if err == nil && st.Generation > before.Generation {
			return st, time.Since(start)
		}
		if time.Since(start) > 3*time.Minute {
			t.Fatalf("no change of roles within three minutes: %+v, %v", st, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func status(t *testing.T, l *lab.Lab) *lab.Status {
	t.Helper()
	st, err := l.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return st
}

// replicating reports whether the VM is protected. A single status may be read during a
// checkpoint.
func replicating(st *lab.Status) bool {
	return st.State == "protected" || st.State == "checkpointing"
}

func fault(t *testing.T, l *lab.Lab, kind, host string) {
	t.Helper()
	said, err := l.Fault(t.Context(), kind, host)
	if err != nil {
		t.Fatal(err)
	}
	t.Log(said)
}

func other(host string) string {
	if host == lab.HostA {
		return lab.HostB
	}
	return lab.HostA
}

// takeover measures, by the survivor's own events, how long after the kill the survivor knew of it,
// and how long after the kill the VM ran there alone.
func takeover(t *testing.T, l *lab.Lab, survivor string, killed time.Time) (known, alone float64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	ms := func(at time.Time) float64 { return float64(at.Sub(killed).Microseconds()) / 1000 }
	err := l.Events(ctx, survivor, func(e api.Event) bool {
		if e.Time.Before(killed.Add(-5 * time.Millisecond)) {
			return true
		}
		switch e.State {
		case "claiming":
			known = ms(e.Time)
		case "solo", "fenced":
			// Fenced: the victim was quicker with the record, as when it only lost its peer.
			alone = ms(e.Time)
			return false
		}
		return true
	})
	if err != nil {
		t.Error(err)
	}
	return known, alone
}

// slowestTakeoverMS is ten times what README promises, because other labs share the processors.
const slowestTakeoverMS = 10_000

// campaign kills the QEMU of one copy again and again, at random instants; every other round within
// a checkpoint.
func campaign(t *testing.T, kind string, n int, victim func(*lab.Status) string) {
	rng := rand.New(rand.NewPCG(seed, uint64(n)))
	var gaps, longests, known, alone figures
	reasons := map[string]uint64{}
	for round := range n {
		ok := t.Run(fmt.Sprint(round+1), func(t *testing.T) {
			l := protected(t)
			giveUpIfFailed(t, l)
			start := status(t, l)
			gap, longest := watched(t, l, load(), 3*time.Second, func(mark func()) {
				time.Sleep(time.Duration(rng.IntN(1500)) * time.Millisecond)
				before := status(t, l)
				for k, v := range before.Checkpoints.Reasons {
					if before.Generation == start.Generation {
						reasons[k] += v - start.Checkpoints.Reasons[k]
					}
				}
				how := "between checkpoints"
				if round%2 == 1 {
					delay := time.Duration(rng.IntN(8000)) * time.Microsecond
					how = fmt.Sprintf("%v after a checkpoint was asked for", delay)
					// It fails when QEMU dies within it, as it is meant to.
					go l.Checkpoint(context.WithoutCancel(t.Context()))
					time.Sleep(delay)
				}
				dead := victim(before)
				killed := time.Now()
				fault(t, l, kind, dead)
				mark()
				k, a := takeover(t, l, other(dead), killed)
				known, alone = append(known, k), append(alone, a)
				t.Logf("%s: node %s knew after %.0f ms, alone after %.0f ms", how, other(dead), k, a)
			})
			gaps, longests = append(gaps, gap), append(longests, longest)
			if gap > slowestTakeoverMS {
				t.Errorf("clients heard nothing for %.0f ms after the loss, want at most %d", gap, slowestTakeoverMS)
			}
			if kind == lab.KillHost {
				fault(t, l, lab.Heal, "")
			}
			t.Logf("clients heard nothing for %.0f ms; longest pause until the new twin was there: %.0f ms", gap, longest)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			if err := l.AwaitState(ctx, "protected"); err != nil {
				t.Error(err)
			}
		})
		if !ok && !long {
			break
		}
	}
	t.Logf("%d losses (%s), seed %d, load average %s, ms:", n, kind, seed, loadAverage())
	record(t, map[string]any{"kind": kind, "seed": seed, "known_ms": known, "alone_ms": alone, "gap_ms": gaps, "longest_ms": longests})
	t.Logf("  from the kill until the other node knew        %s", known)
	t.Logf("  from the kill until its guest ran alone        %s", alone)
	t.Logf("  from the kill until every client heard again   %s", gaps)
	t.Logf("  longest pause, the new twin's start included   %s", longests)
	t.Logf("  checkpoints while clients worked before that: %v", reasons)
}

// TestLossOfPrimary is the main job: the QEMU that clients talk to dies without warning, and no
// client loses a byte.
func TestLossOfPrimary(t *testing.T) {
	sharing(t)
	campaign(t, lab.KillQEMU, rounds(2, 20), func(st *lab.Status) string { return st.Speaker })
}

// TestLossOfSecondary loses the twin instead.
func TestLossOfSecondary(t *testing.T) {
	sharing(t)
	campaign(t, lab.KillQEMU, rounds(1, 20), func(st *lab.Status) string { return other(st.Speaker) })
}

// TestLossOfHost loses the primary's whole host, of which nobody is told: the
// connections just fall silent.
func TestLossOfHost(t *testing.T) {
	sharing(t)
	campaign(t, lab.KillHost, rounds(2, 20), func(st *lab.Status) string { return st.Speaker })
}

// TestOtherFaults breaks what is around the QEMUs; in each case the clients go on, and after
// mending the VM is protected again.
func TestOtherFaults(t *testing.T) {
	sharing(t)
	for _, f := range []struct {
		kind      string
		secondary bool // hits the secondary's host
		wire      bool // hits the wire between the hosts
		slow      bool // in the full campaign only: found out by a deadline of many seconds, or shown by another test too
		mend      string
	}{
		{kind: lab.KillHost, slow: true, mend: lab.Heal},
		{kind: lab.KillHost, secondary: true, slow: true, mend: lab.Heal},
		{kind: lab.KillColod, mend: lab.Heal},
		{kind: lab.KillColod, secondary: true, slow: true, mend: lab.Heal},
		{kind: lab.Partition, wire: true, slow: true, mend: lab.Heal},
		{kind: lab.FreezeQEMU, slow: true, mend: lab.Heal},
		{kind: lab.FreezeQEMU, secondary: true, slow: true, mend: lab.Heal},
	} {
		if f.slow && !long {
			continue
		}
		name := f.kind + "-of-speaker"
		if f.secondary {
			name = f.kind + "-of-twin"
		} else if f.wire {
			name = f.kind
		}
		t.Run(name, func(t *testing.T) {
			l := protected(t)
			giveUpIfFailed(t, l)
			gap, longest := watched(t, l, load(), 3*time.Second, func(mark func()) {
				before := status(t, l)
				host := before.Speaker
				if f.secondary {
					host = other(host)
				} else if f.wire {
					host = ""
				}
				fault(t, l, f.kind, host)
				mark()
				after, d := awaitPrimary(t, l, before)
				t.Logf("%s -> %s after %v: %s", before.Speaker, after.Speaker, d.Round(time.Millisecond), after.Reason)
			})
			t.Logf("clients heard nothing for %.0f ms; longest pause: %.0f ms", gap, longest)
			fault(t, l, f.mend, "")
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			if err := l.AwaitState(ctx, "protected"); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestStatus shows that the lab's status of the VM is complete.
func TestStatus(t *testing.T) {
	sharing(t)
	l := protected(t)
	st := status(t, l)
	if !replicating(st) || (st.Speaker != lab.HostA && st.Speaker != lab.HostB) || st.Generation == 0 || st.Mode != "lockstep" || st.Reason == "" {
		t.Errorf("status: %+v", st)
	}
	out, errs, err := colod(t, "lab", "status", "--json", "--name", l.Name)
	if err != nil {
		t.Fatalf("%v: %s", err, errs)
	}
	for _, key := range []string{"state", "speaker", "generation", "mode", "checkpoints", "count", "reasons", "pause_ms", "bytes",
		"divergences", "released", "frames", "hold_us", "p50", "p99", "reason"} {
		if !strings.Contains(out, `"`+key+`"`) {
			t.Errorf("lab status --json has no %s:\n%s", key, out)
		}
	}
}
