package report

import (
	"math"
	"strings"
	"testing"
)

func TestNumberHasOneFormat(t *testing.T) {
	for v, want := range map[float64]string{
		0: "0", 0.00001: "1e-05", 0.0703: "0.0703", 4.5: "4.50", 331.2: "331", -331.2: "-331", 999.6: "1,000",
		-1848: "-1,848", 84976: "84,976", 1203203.4: "1,203,203", math.Inf(1): "+Inf",
	} {
		if got := number(v); got != want {
			t.Errorf("%g is written as %q, want %q", v, got, want)
		}
	}
}

func TestRoundingHidesNoMiss(t *testing.T) {
	r := &Result{}
	r.AtMost("", 1, 1.000958, "times")
	r.AtMost("", 1, 0.99999, "times")
	r.AtMost("", 100, 100.04, "ms")
	r.AtMost("", 100, 108.04, "ms")
	r.AtMost("", 0.15, 0.1504, "x")
	r.AtMost("", 1024, 1024.3, "MiB")
	r.AtLeast("", 0.8, 0.79996, "x")
	text := Markdown([]*Result{r})
	for _, want := range []string{
		"**Missed goals: 6 of 7.**", "| 1.001 times |", ": 1 times (at most 1 times)", "| 100.04 ms |", "| 108 ms |",
		"| 0.1504 x |", "| at most 1,024 MiB | 1,024.3 MiB |", "| 0.79996 x |",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}

func TestMicrosecondsHaveOneSpelling(t *testing.T) {
	sheet := NewSheet("TCP", "colod")
	sheet.Add("colod", "median", "us", "less", 214)
	for table := range 2 {
		r := &Result{Table: table, Cases: []Case{sheet.Case()}}
		r.AtMost("p99", 200, 331, "us")
		text := Markdown([]*Result{r})
		if !strings.Contains(text, "| at most 200 µs | 331 µs |") || !strings.Contains(text, "| median, µs |") {
			t.Errorf("table %d:\n%s", table, text)
		}
	}
}
