package report

import (
	"os"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// measureBesideBase returns a table in which the base has the rounds 10, 11 and 12.
func measureBesideBase(system, better string, rounds ...float64) []*Result {
	sheet := NewSheet("load", system, base)
	for i, v := range rounds {
		sheet.Add(system, "figure", "ms", better, v)
		sheet.Add(base, "figure", "ms", better, 10+float64(i))
	}
	c := sheet.Case()
	c.Systems[0].Rounds, c.Systems[1].Rounds = len(rounds), len(rounds)
	return []*Result{{Name: "table", Table: 1, Cases: []Case{c}}}
}

func TestWorseThanBase(t *testing.T) {
	for _, c := range []struct {
		system, better string
		rounds         []float64
		want           string
	}{
		{"colod", "less", []float64{11, 12, 99}, ""},
		{"colod", "less", []float64{1, 2, 3}, ""},
		{"colod", "less", []float64{12, 13, 14}, "13 ms"},
		{"colod", "less", []float64{13, 14, 15}, "**14 ms**"},
		{"colod", "more", []float64{13, 14, 15}, ""},
		{"colod", "more", []float64{1, 10, 11}, ""},
		{"colod", "more", []float64{8, 9, 10}, "9 ms"},
		{"lockstep", "more", []float64{1, 2, 3}, "**2 ms**"},
		{"colod", "", []float64{13, 14, 15}, ""},
		{"QEMU", "less", []float64{13, 14, 15}, ""},
	} {
		_, got, _ := strings.Cut(Markdown(measureBesideBase(c.system, c.better, c.rounds...)), "\n- ")
		if c.want != "" {
			c.want = "table, load: figure " + c.want + " (11 [10..12])\n"
		}
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

// TestReportHasBaseOnlyAsCheck: a base's line is in a table only if it has failed.
func TestReportHasBaseOnlyAsCheck(t *testing.T) {
	results, file := measureBesideBase("colod", "less", 13, 14, 15), t.TempDir()+"/REPORT.md"
	for _, failure := range []string{"", "no lab"} {
		results[0].Cases[0].Systems[1].Failed = failure
		must.OK(t, WriteAll(file, results))
		text, err := os.ReadFile(file)
		must.OK(t, err)
		if strings.Contains(string(text), "| base") != (failure != "") || !strings.Contains(string(text), "In 1 of 1 figures") {
			t.Errorf("failure %q:\n%s", failure, text)
		}
	}
}
