// Package link measures the traffic between the two data paths, relative to the guest's own.
//
// The measurement runs the program's own executable with the first argument "load" or
// "datapath-node". The program must then call load.Main or datapath.NodeMain.
//
// Deprecated: Use [datapath.Pair.Load], whose sample has the counters of the link.
package link

import (
	"context"
	"slices"
	"strings"
	"time"

	"colod/bench/datapath"
	"colod/bench/load"
	"colod/bench/report"
	"colod/bench/rig"
	"colod/proxy"
)

// Options configure a run.
type Options struct {
	Rounds int
	Each   time.Duration // length of one sample
	Only   string        // name of one load; empty for all
	Log    func(format string, args ...any)
}

// Names of systems and figures in the result.
const (
	computed      = "QEMU's filters (computed)"
	measured      = "colod"
	backPerOutput = "back, per byte of output"
)

// maxVoid is how many samples of one load may be spoilt by a divergence or a lost frame.
const maxVoid = 3

// listLoads leaves out the loads on a slower line, which send the same bytes.
func listLoads(only string) []load.Kind {
	return slices.DeleteFunc(datapath.Loads(only), func(k load.Kind) bool { return k.Line > 0 })
}

// Cases returns the names of the loads.
func Cases() (names []string) {
	for _, k := range listLoads("") {
		names = append(names, k.Name)
	}
	return names
}

// Run measures the loads in lockstep.
func Run(ctx context.Context, o Options) (*report.Result, error) {
	result := &report.Result{Name: "link", Title: "Bytes on the link between the nodes", Rounds: o.Rounds, How: []string{
		"*back* is the direction from the secondary's node to the primary's, and *there* is the other one. Bytes are counted before encryption.",
		"QEMU's filters send every frame of both directions. Their figures are computed from the same frames.",
	}}
	err := rig.Run(ctx, "link", o.Log, func(t *rig.TB) {
		pair := datapath.New(t, datapath.Options{})
		pair.Enter(datapath.LockStep)
		for _, k := range listLoads(o.Only) {
			sheet := report.NewSheet(k.Name+": "+k.About, computed, measured)
			for round, void := 0, 0; round < o.Rounds; {
				sample, err := pair.Load(k.Name, o.Each)
				if err == nil {
					addFigures(sheet, &sample.StatsA, sample.Seconds)
					round++
					continue
				}
				if void++; void > maxVoid || ctx.Err() != nil {
					t.Fatalf("%v", err)
				}
				pair.Enter(datapath.LockStep)
			}
			result.Cases = append(result.Cases, sheet.Case())
		}
	})
	if err != nil {
		return nil, err
	}
	for _, c := range result.Cases {
		if figure, ok := result.Find(c.Name, measured, backPerOutput); ok && strings.HasPrefix(c.Name, "down:") {
			result.AtMost("bulk download: bytes from the secondary to the primary per byte of output", 2, figure.Median, "%")
		}
	}
	return result, nil
}

// addFigures adds the figures of one sample, from the counters of the primary's data path.
func addFigures(sheet *report.Sheet, s *proxy.Stats, seconds float64) {
	const framing = 8 // bytes that QEMU's filters add to each frame
	out, in, frames := float64(s.ReleasedBytes), float64(s.MirroredBytes), float64(s.ReleasedFrames)
	back, there := float64(s.LinkIn), float64(s.LinkOut)
	qemuBack, qemuThere := out+framing*frames, in+framing*float64(s.Mirrored)
	addShare := func(figure string, qemu, colod, whole float64) {
		sheet.Add(computed, figure, "%", "less", 100*qemu/whole)
		sheet.Add(measured, figure, "%", "less", 100*colod/whole)
	}
	addShare(backPerOutput, qemuBack, back, out)
	addShare("there, per byte of output", qemuThere, there, out)
	addShare("both, per byte of input and output", qemuBack+qemuThere, back+there, in+out)
	sheet.Add(measured, "back, per frame of output", "bytes", "less", back/frames)
	sheet.Add(measured, "there beyond the frames, per frame of input", "bytes", "less", (there-in)/float64(max(s.Mirrored, 1)))
	sheet.Add(measured, "output", "MB/s", "", out/seconds/1e6)
}
