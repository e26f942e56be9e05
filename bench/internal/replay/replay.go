// Package replay models the pause of a large checkpoint on hosts with free cores. It runs the relays' coder
// on one thread, and puts each call's processor time on a simulated clock with a core for each goroutine.
package replay

import (
	"context"
	"fmt"
	"math"
	"runtime"

	"colod/bench/internal/ratio"
	"colod/bench/report"
	"colod/bench/rig"
)

const (
	checkpointSize = 24 * mib
	// warmUp is how many checkpoints fill the stores, and show a round whether waiting pays.
	warmUp = 2

	qemuTLS   = "QEMU, TLS"
	qemuPlain = "QEMU, no TLS"
	earlier   = "14457e66"
	present   = "colod"

	pauseFigure = "pause"
)

var rates = []float64{1, 10, 25} // Gbit/s

// pauses are the shortest ones of a design, in ms, one for each of rates.
type pauses []float64

// measureDesign takes the shortest of some checkpoints, because other work on this machine can only
// add to the processor times.
func measureDesign(ctx context.Context, d design, g *guest, tries int) (pauses, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	p, err := newPair(d, g)
	if err != nil {
		return nil, err
	}
	defer p.close()
	best := make(pauses, len(rates))
	for i := range best {
		best[i] = math.Inf(1)
	}
	for n := -warmUp; n < tries*len(rates) && ctx.Err() == nil; n++ {
		i := max(n, 0) % len(rates)
		g.change()
		ms, _, err := p.measurePause(rates[i])
		if err != nil {
			return nil, fmt.Errorf("replay %s: %w", g.name, err)
		}
		if n >= 0 {
			best[i] = min(best[i], ms)
		}
	}
	return best, ctx.Err()
}

// Run returns the result "replay". It needs no VM and no privileges.
func Run(ctx context.Context, opt rig.Options) ([]*report.Result, error) {
	rounds, tries := opt.RoundsOr(3, 1), 3
	if opt.Quick {
		tries = 1
	}
	result := &report.Result{
		Name: "replay", Title: "Pause for 24 MiB (modelled)", Rounds: rounds,
		How: []string{fmt.Sprintf("Checkpoints go through the relays' coder. Each call's processor time is put on a simulated clock, with a core "+
			"for each goroutine and each QEMU. Sockets, TLS and QEMU cost constants from profiles. A round's figure is the shortest of %d checkpoints. "+
			"The pause is that of the manner that the relay settles on: coded or whole pages. "+
			"The VM waits for the whole checkpoint here. If it runs ahead, only its output waits that long.", tries)},
		Limits: []string{"The load is steady, its pages do not compress, and equal pages are at equal addresses. " +
			"Hosts with fewer than three free cores for a relay take longer."},
	}
	for _, l := range []load{hasPages, lacksPages, smallChanges} {
		g, all := newGuest(l, checkpointSize), make([]map[design]pauses, rounds)
		for round := range all {
			all[round] = map[design]pauses{}
			for _, d := range []design{{serial: true}, {}, {whole: true, serial: true}, {whole: true}} {
				n := tries
				if d.whole { // all costs are constants
					n = 1
				}
				var err error
				if all[round][d], err = measureDesign(ctx, d, g, n); err != nil {
					return nil, err
				}
			}
		}
		for rate := range rates {
			addCase(result, g, rate, all)
		}
	}
	return []*report.Result{result}, nil
}

// addCase adds the pauses of all rounds at one of rates.
func addCase(result *report.Result, g *guest, rate int, rounds []map[design]pauses) {
	gbit := rates[rate]
	name := fmt.Sprintf("%s, %g Gbit/s", g.name, gbit)
	sheet := report.NewSheet(name, qemuTLS, qemuPlain, earlier, present)
	for _, round := range rounds {
		sheet.Add(qemuTLS, pauseFigure, "ms", "less", measureOwnChannel(len(g.stream), gbit, true))
		sheet.Add(qemuPlain, pauseFigure, "ms", "less", measureOwnChannel(len(g.stream), gbit, false))
		for _, system := range []string{earlier, present} {
			serial := system == earlier
			coded, whole := round[design{serial: serial}][rate], round[design{serial: serial, whole: true}][rate]
			chosen := min(coded, whole)
			if serial && g.equal { // it does not try whole pages while digests find some
				chosen = coded
			}
			sheet.Add(system, pauseFigure, "ms", "less", chosen)
			sheet.Add(system, "coded", "ms", "less", coded)
			sheet.Add(system, "whole pages", "ms", "less", whole)
		}
	}
	result.Cases = append(result.Cases, sheet.Case())
	pause, _ := result.Find(name, present, pauseFigure)
	if want, ok := map[load]float64{hasPages: 23, lacksPages: 35}[g.load]; ok && gbit == 10 {
		result.AtMost("pause, "+name, want, pause.Median, "ms")
	}
	if g.load == lacksPages { // the case in which colod saves nothing
		result.AtMost("pause beside QEMU's own channel with TLS, "+name, 1, pause.Ratio, "times")
		ratio.MarkLast(result, len(rounds))
	}
}
