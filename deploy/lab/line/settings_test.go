package line

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
)

var validSettings = map[string]Settings{
	Example:                    {Rate: 20e6, RTT: 20 * time.Millisecond, Queue: 30 * time.Millisecond, Loss: 0.005, Reorder: 0.01, Duplicate: 0.01},
	"rtt=0s":                   {},
	"rate=1.5Gbit":             {Rate: 1.5e9},
	"rate=64kbit,seed=7":       {Rate: 64e3, Seed: 7},
	" loss = 100 % , rtt=1 s ": {Loss: 1, RTT: time.Second},
}

// invalidSettings have a piece of their error.
var invalidSettings = map[string]string{
	"":                   "want rate, rtt,",
	"rtt=1ms,":           "want rate, rtt,",
	"delay=1ms":          `"delay=1ms": want rate, rtt,`,
	"rate":               "such as 20mbit",
	"rate=20":            "such as 20mbit",
	"rate=0mbit":         "from 1kbit",
	"rate=Infmbit":       "to 10gbit",
	"rtt=20":             "such as 20ms",
	"rtt=-1ms":           "such as 20ms",
	"rtt=1min":           "at most 10s",
	"loss=0.5":           "such as 0.5%",
	"loss=NaN%":          "from 0% to 100%",
	"reorder=101%":       "from 0% to 100%",
	"duplicate=-1%":      "from 0% to 100%",
	"seed=-1":            "whole number",
	"queue=30ms":         "only behind a rate",
	"rate=1mbit,queue=0": "above 0",
	"loss=1%,loss=2%":    "loss is given twice",
}

func TestParse(t *testing.T) {
	for text, want := range validSettings {
		if got, err := Parse(text); got != want || err != nil {
			t.Errorf("%q: got %+v, %v, want %+v", text, got, err, want)
		}
	}
	for text, want := range invalidSettings {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

// FuzzSettings: accepted settings reach the line's process unchanged, and it can work with them.
func FuzzSettings(f *testing.F) {
	for text := range validSettings {
		f.Add(text)
	}
	for text := range invalidSettings {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		s, err := Parse(text)
		if err != nil {
			return
		}
		data, err := json.Marshal(s)
		must.OK(t, err)
		var sent Settings
		if must.OK(t, json.Unmarshal(data, &sent)); sent != s {
			t.Fatalf("%+v arrives as %+v", s, sent)
		}
		if min(s.Loss, s.Reorder, s.Duplicate) < 0 || max(s.Loss, s.Reorder, s.Duplicate) > 1 {
			t.Fatalf("a share is out of range: %+v", s)
		}
		arrivals, _ := sendFrames(s, 1, 0)
		for _, a := range arrivals {
			if a.at < 0 || a.at > 2*maxTime {
				t.Fatalf("with %+v, a frame arrives after %s", s, a.at)
			}
		}
	})
}
