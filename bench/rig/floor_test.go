package rig

import (
	"strings"
	"testing"

	"colod/bench/report"
)

func TestImpossibleResultIsNeverReached(t *testing.T) {
	for _, c := range []struct {
		most             bool
		want, floor, got float64
		verdict          string
	}{
		{true, 3, 1, 1, "reached"}, {true, 3, 1, 4, "missed"}, {true, 3, 1, 0.9, "error"},
		{true, 100, 0, 0.1, "reached"}, {true, 100, 0, 0, "error"}, {true, 100, 0, -5, "error"},
		{false, 0.8, 1.1, 1, "reached"}, {false, 0.8, 1.1, 0.5, "missed"}, {false, 0.8, 1.1, 1.3, "error"},
	} {
		r := &report.Result{Table: 1}
		if c.most {
			r.AtMost("figure", c.want, c.got, "")
		} else {
			r.AtLeast("figure", c.want, c.got, "")
		}
		CheckFloor(r, c.floor)
		text := report.Markdown([]*report.Result{r})
		if strings.Contains(text, "reached") != (c.verdict == "reached") || strings.Contains(text, "error of the method") != (c.verdict == "error") ||
			(len(r.Failures()) > 0) != (c.verdict == "error") {
			t.Errorf("%+v:\n%s", c, text)
		}
	}
}
