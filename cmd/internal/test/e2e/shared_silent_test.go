package e2e

import (
	"context"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/deploy/lab"
)

// TestMuteSecondary takes the secondary's network device down. Its QEMU runs on, and checkpoints
// complete, so nothing fails: the secondary only stops sending what the primary sends. colod finds
// it out by that, and makes a new secondary.
func TestMuteSecondary(t *testing.T) {
	sharing(t)
	shared.down() // earlier tests may have booted the VM on both hosts
	l := protected(t)
	giveUpIfFailed(t, l)
	// A host that has just booted a VM gives its copy a minute. The other host has booted none.
	booted := status(t, l)
	if err := l.Operate(t.Context(), booted.Speaker, "migrate", booted.Pair); err != nil {
		t.Fatal(err)
	}
	before := awaitRoles(t, l, booted.Standby, booted.Speaker)
	w := watch(t, l)
	defer func() {
		if _, err := l.Fault(context.WithoutCancel(t.Context()), lab.UnmuteVM, ""); err != nil {
			t.Error(err)
		}
	}()
	_, longest := watched(t, l, load(), 2*time.Second, func(mark func()) {
		mark()
		fault(t, l, lab.MuteVM, before.Standby)
		after, d := awaitPrimary(t, l, before)
		t.Logf("given up after %v: %s", d.Round(time.Millisecond), after.Reason)
		if after.Speaker != before.Speaker {
			t.Errorf("the silence of the secondary moved the guest from %s to %s", before.Speaker, after.Speaker)
		}
		if why := reasonOf(t, l, before); !strings.Contains(why, "does not respond") {
			t.Errorf("given up for another reason: %q", why)
		}
		fault(t, l, lab.UnmuteVM, "")
		t.Logf("protected again after %v", again(t, l).Round(time.Millisecond))
	})
	t.Logf("longest silence of clients: %.0f ms; %d bytes said", longest, said(t, w))
	record(t, map[string]any{"longest_ms": longest})
}

// reasonOf is why the primary gave up the record that it had before.
func reasonOf(t *testing.T, l *lab.Lab, before *lab.Status) (reason string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // the past comes at once
	defer cancel()
	err := l.Events(ctx, before.Speaker, func(e api.Event) bool {
		if e.State == "promoting" && e.Generation == before.Generation+1 {
			reason = e.Reason
			return false
		}
		return true
	})
	if err != nil && ctx.Err() == nil {
		t.Fatal(err)
	}
	return reason
}

// TestFrozenColod stops the process of colod, of either side, for longer than anybody waits for it:
// the other host goes on alone, the record decides when it wakes up, and the VM is protected
// again.
func TestFrozenColod(t *testing.T) {
	sharing(t)
	for _, secondary := range []bool{false, true} {
		name := "speaker"
		if secondary {
			name = "secondary"
		}
		if secondary && !long {
			continue
		}
		t.Run(name, func(t *testing.T) {
			var gaps figures
			for range rounds(1, 5) {
				l := protected(t)
				giveUpIfFailed(t, l)
				watch(t, l)
				before := status(t, l)
				host := before.Speaker
				if secondary {
					host = before.Standby
				}
				gap, _ := watched(t, l, load(), 2*time.Second, func(mark func()) {
					fault(t, l, lab.FreezeColod, host)
					mark()
					after, d := awaitPrimary(t, l, before)
					t.Logf("%s -> %s after %v: %s", before.Speaker, after.Speaker, d.Round(time.Millisecond), after.Reason)
					if after.Speaker == host {
						t.Errorf("%s speaks although its colod stands still", host)
					}
					fault(t, l, lab.ThawColod, host)
					t.Logf("protected again after %v", again(t, l).Round(time.Millisecond))
				})
				gaps = append(gaps, gap)
				if t.Failed() {
					return
				}
			}
			record(t, map[string]any{"frozen": name, "gap_ms": gaps})
			t.Logf("clients heard nothing for, ms: %s", gaps)
		})
	}
}
