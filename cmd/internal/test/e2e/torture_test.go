package e2e

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/deploy/lab"
)

// tortureSeed is the schedule of the short run. A fixed one: what it finds has
// been found. COLOD_SEED and 'colod lab torture' try others.
const tortureSeed = 3

// TestTorture makes random faults under random load, on two hosts with two paths
// and three members of etcd, in lock-step and in epochs. In the long run it lasts an hour and a
// quarter and begins with the seed of the run.
func TestTorture(t *testing.T) {
	needLab(t)
	timed(t) // the test runs alone: its VM is always busy, and its clients wait for a minute at most
	for _, c := range []struct {
		mode        string
		bound       time.Duration
		short, long time.Duration
	}{
		{"lockstep", 0, 60 * time.Second, time.Hour},
		{"epoch", 20 * time.Millisecond, 40 * time.Second, 15 * time.Minute},
	} {
		t.Run(c.mode, func(t *testing.T) {
			opt := lab.TortureOptions{Lab: sharedOptions, Seed: tortureSeed, For: c.short, Evidence: t.TempDir(), Out: &logWriter{t: t}}
			opt.Lab.Mode, opt.Lab.LatencyBound = c.mode, c.bound
			if long {
				opt.For = c.long
			}
			if long || os.Getenv("COLOD_SEED") != "" {
				opt.Seed = seed
			}
			torture(t, opt)
		})
	}
}

// TestTortureRareSteps makes three steps of the same schedule that the short run does not reach. In
// the second one the primary is cut off while the witness is away, for long enough to be given up,
// and a second fault follows.
func TestTortureRareSteps(t *testing.T) {
	needLab(t)
	timed(t) // alone, as TestTorture
	want := []string{"pause for 2.442s", "isolate of speaker for 2.261s, arbiter away (cut off), then blip after 2.099s", "failover"}
	for _, c := range []struct {
		mode  string
		bound time.Duration
	}{{"lockstep", 0}, {"epoch", 20 * time.Millisecond}} {
		t.Run(c.mode, func(t *testing.T) {
			opt := lab.TortureOptions{Lab: sharedOptions, Seed: tortureSeed, From: 2207539, Steps: len(want), For: time.Hour,
				Evidence: t.TempDir(), Out: &logWriter{t: t}}
			opt.Lab.Mode, opt.Lab.LatencyBound = c.mode, c.bound
			var made []string
			for _, s := range torture(t, opt).Steps {
				made = append(made, s.Step.String())
				if s.Note != "" {
					t.Errorf("%s: %s", s.Step, s.Note)
				}
				if s.PauseMS < float64(s.For.Milliseconds())/2 {
					t.Errorf("%s: no client waited longer than %.0f ms", s.Step, s.PauseMS)
				}
			}
			if !slices.Equal(made, want) {
				t.Errorf("steps %q, want %q", made, want)
			}
		})
	}
}

func torture(t *testing.T, opt lab.TortureOptions) *lab.TortureReport {
	opt.Lab.Name, opt.Lab.Program = labName("torture"), program
	r, err := lab.Torture(t.Context(), opt)
	if err != nil {
		t.Fatal(err)
	}
	r.Print(&logWriter{t: t})
	if !r.OK {
		t.Errorf("seed %d: %s", r.Seed, strings.Join(r.Failures, "; "))
		for _, log := range evidence(opt.Evidence) {
			t.Logf("--- %s\n%s", log, tail(readFile(log), 400))
		}
	}
	if len(r.Steps) == 0 || r.Bytes == 0 || !r.Protected {
		t.Errorf("it did not do much: %d steps, %d bytes, protected at the end: %v", len(r.Steps), r.Bytes, r.Protected)
	}
	if left := lab.Leaks(opt.Lab.Name); len(left) > 0 {
		t.Errorf("left: %s", strings.Join(left, "; "))
	}
	return r
}
