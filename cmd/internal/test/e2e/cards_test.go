package e2e

import (
	"slices"
	"testing"
	"time"

	"colod/compare/report"
	"colod/coordinator/api"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
)

// TestTwoCards: a VM with two network cards and clients on both, some of whose answers differ on
// the second one, loses its primary's QEMU. No client on any card loses a byte, and the reports say
// on which card the differences were. In the end it is let go and adopted again.
func TestTwoCards(t *testing.T) {
	beside(t)
	l := up(t, "cards", lab.Options{Cards: 2})
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("logs of the nodes:\n%s", l.Logs(60))
		}
	})
	loads := load()
	for _, kind := range []client.Load{{Kind: client.Echo, Rate: 40 << 10}, {Kind: client.Download, Size: 2 << 20, Rate: 1 << 20}, {Kind: client.Random, Size: 2000, Rate: 2}} {
		kind.Name, kind.Host = string(kind.Kind)+" on the second card", lab.CardIPv4(1)
		loads = append(loads, kind)
	}
	const second = "52:54:00:c0:10:0e"
	for range rounds(1, 20) {
		gap, longest := watched(t, l, loads, 2*time.Second, func(mark func()) {
			before := status(t, l)
			c := api.NewClient(l.Socket(before.Speaker))
			reported := false
			for end := time.Now().Add(time.Minute); !reported && time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
				err := c.Reports(t.Context(), before.Pair, report.Filter{}, func(r *report.Report) error {
					reported = reported || r.Card == second
					return nil
				})
				if err != nil {
					t.Fatal(err)
				}
			}
			now := status(t, l)
			if !reported {
				t.Errorf("no report names the second card; divergences: %v", now.Divergences.ByReason)
			}
			if len(now.Cards) != 2 || now.Cards[1].MAC != second || now.Cards[1].Released.Agreed == 0 || now.Cards[0].Released.Agreed == 0 {
				t.Errorf("the cards' status: %+v", now.Cards)
			}
			fault(t, l, lab.KillQEMU, now.Speaker)
			mark()
			after, d := awaitPrimary(t, l, now)
			t.Logf("%s -> %s after %v: %s", now.Speaker, after.Speaker, d.Round(time.Millisecond), after.Reason)
		})
		t.Logf("clients heard nothing for %.0f ms; longest pause, the new twin's start included: %.0f ms", gap, longest)
		if err := l.AwaitState(t.Context(), "protected"); err != nil {
			t.Fatalf("%v\n%s", err, l.Logs(40))
		}
	}

	// Without colod the VM keeps both networks, and colod can adopt it again.
	st := status(t, l)
	c := api.NewClient(l.Socket(st.Speaker))
	if after, err := c.Release(t.Context(), st.Pair, api.ReleaseRequest{Force: true}); err != nil || after.State != "stopped" {
		t.Fatalf("release: %+v, %v", after, err)
	}
	bare(t, l, st.Speaker)
	finished(t, begin(t, l, working, loads...))
	if back, err := c.Adopt(t.Context(), st.Pair, api.AdoptRequest{}); err != nil || !back.Adopted || back.PID != st.VM.PID || back.Tap != "vm0" || !slices.Equal(back.MoreTaps, []string{"vm1"}) {
		t.Fatalf("adopt: %+v, %v", back, err)
	}
	awaitRoles(t, l, st.Speaker, "")
}
