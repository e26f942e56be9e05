package link

import (
	"testing"

	"colod/bench/report"
	"colod/proxy"
)

func TestFigures(t *testing.T) {
	sheet := report.NewSheet("down", computed, measured)
	addFigures(sheet, &proxy.Stats{ReleasedFrames: 10, ReleasedBytes: 1000, Mirrored: 1, MirroredBytes: 100, LinkIn: 20, LinkOut: 110}, 1)
	result := report.Result{Cases: []report.Case{sheet.Case()}}
	for system, want := range map[string]float64{computed: 108, measured: 2} {
		if figure, _ := result.Find("down", system, backPerOutput); figure.Median != want {
			t.Errorf("%s sends back %g %% of the output, want %g", system, figure.Median, want)
		}
	}
}
