package sim

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"colod/internal/test/need"
)

var (
	seedFlag    = flag.Uint64("seed", 0, "run this seed alone, with its story")
	verboseFlag = flag.Bool("frames", false, "with -seed: the frames too")
	skipFlag    = flag.Uint64("skip", 0, "with -seed: leave out the faults whose bit is set")
)

// stories tells the stories of many seeds, or with -seed of one, with all that happens. name is the
// variable that sets how many there are; COLOD_SIM_FIRST sets with which seed they begin.
func stories(t *testing.T, name string, seeds uint64, opt Options) Stats {
	t.Helper()
	r := NewRunner()
	if *seedFlag != 0 {
		opt.Trace, opt.Verbose, opt.Skip = true, *verboseFlag, *skipFlag
		res := r.Run(*seedFlag, opt)
		fmt.Println(res.Story(1 << 30))
		if res.Failed != "" {
			t.Errorf("seed %d: %s: %s", res.Seed, res.Kind, res.Failed)
		}
		return res.Stats
	}
	first := uint64(1)
	if !opt.Deaf && !opt.SetBack && !opt.BadDisks && !opt.Power { // these are judged by their sums
		first, seeds = need.SampleRange(first, seeds)
	} else {
		need.Turn(t)
	}
	first, seeds = number(t, "COLOD_SIM_FIRST", first), number(t, name, seeds)
	var sum Stats
	began := time.Now()
	virtual, bad := int64(0), 0
	for seed := first; seed < first+seeds; seed++ {
		res := r.Run(seed, opt)
		sum.Add(&res.Stats)
		virtual += res.Virtual
		if res.Failed != "" {
			if bad++; bad <= 20 {
				t.Errorf("seed %d: %s: %s", seed, res.Kind, res.Failed)
			}
		}
		if done := seed - first + 1; done%5000 == 0 {
			fmt.Printf("%d seeds, %d failed, %.0f a minute\n", done, bad, float64(done)/time.Since(began).Minutes())
		}
	}
	took := time.Since(began)
	t.Logf("%d seeds in %v (%.0f a minute), %d failed, %v of simulated time; %+v", seeds, took.Round(time.Millisecond),
		float64(seeds)/took.Minutes(), bad, time.Duration(virtual).Round(time.Second), sum)
	return sum
}

// TestSeeds runs some thousand stories with faults of all kinds.
func TestSeeds(t *testing.T) { stories(t, "COLOD_SIM_SEEDS", 2000, Options{}) }

// TestPowerCuts: whatever the order in which all hosts lose power and come back, some with a new
// disk, the VM continues from the last state that a client has seen, and from no other state.
func TestPowerCuts(t *testing.T) {
	sum := stories(t, "COLOD_SIM_POWER", 1000, Options{Power: true})
	if sum.Decided*65 > sum.Faults { // as many as 5 % of stories with 3.25 power cuts each
		t.Errorf("an operator had to decide %d times after %d power cuts", sum.Decided, sum.Faults)
	}
}

// TestClocks: wall clocks that are set in the worst of all moments change nothing.
func TestClocks(t *testing.T) { stories(t, "COLOD_SIM_CLOCKS", 200, Options{Busy: true, Clocks: true}) }

// TestDeafWhileStopping: what QEMU throws away while it stops the primary is given to both copies,
// and clients need not send it again. Some do all the same: the faults of their stories delay the
// copies.
func TestDeafWhileStopping(t *testing.T) {
	sum := stories(t, "COLOD_SIM_DEAF", 200, Options{Busy: true, Deaf: true})
	if sum.Thrown < 50 || sum.Missed > sum.Thrown/4 {
		t.Errorf("of %d segments that were thrown away, clients had to send %d again", sum.Thrown, sum.Missed)
	}
}

// TestCables: a VM whose host loses its cable to the clients goes to a host that has one, and no
// connection breaks by that.
func TestCables(t *testing.T) { stories(t, "COLOD_SIM_CABLES", 400, Options{Cables: true}) }

// TestCrashes: a VM that crashes on both hosts is rebooted, and one that crashes on one host
// continues, without a person, unless it crashes again and again.
func TestCrashes(t *testing.T) {
	if sum := stories(t, "COLOD_SIM_CRASHES", 400, Options{Crashes: true}); sum.Rebooted > 0 {
		t.Errorf("an operator had to reboot the guest %d times", sum.Rebooted)
	}
}

// TestCrashedSecondaryIsAdopted: both copies hang, the primary's host dies, and the other colod is
// restarted.
func TestCrashedSecondaryIsAdopted(t *testing.T) {
	if res := NewRunner().Run(11441, Options{Crashes: true}); res.Failed != "" || res.Stats.Rebooted > 0 {
		t.Errorf("an operator had to reboot the guest %d times; %s", res.Stats.Rebooted, res.Failed)
	}
}

// TestLostInput: a secondary that misses some of its input costs checkpoints, and no client
// anything.
func TestLostInput(t *testing.T) { stories(t, "COLOD_SIM_INPUT", 200, Options{Mutation: InputDropped}) }

func number(t *testing.T, name string, def uint64) uint64 {
	s := os.Getenv(name)
	if s == "" {
		return def
	}
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// TestSetBack: hosts and the witness are set back, replaced and switched on in any order. A second
// primary runs only where nobody can tell, and not for long. No copy overwrites the only disk with
// a confirmed write before a person has chosen.
func TestSetBack(t *testing.T) {
	need.Time(t)
	sum := stories(t, "COLOD_SIM_SET_BACK", 300, Options{SetBack: true})
	if *seedFlag == 0 && (sum.Parted == 0 || sum.Namesakes == 0) {
		t.Errorf("the stories miss their subject: %+v", sum)
	}
}

// TestSetBackNeedsIdentities: with names and generations alone, the same stories lose data and have
// two primaries.
func TestSetBackNeedsIdentities(t *testing.T) {
	r, missing := NewRunner(), map[string]bool{"overwritten": true, "namesake": true}
	for seed := uint64(1); seed <= 3000 && len(missing) > 0; seed++ {
		delete(missing, r.Run(seed, Options{SetBack: true, Mutation: NamesOnly}).Kind)
	}
	if len(missing) > 0 {
		t.Errorf("not found: %v", missing)
	}
}

// TestYields: a winner that cannot run the VM gives way, and no write that a client has seen is
// lost by that.
func TestYields(t *testing.T) {
	need.Time(t)
	for _, opt := range []Options{{BadDisks: true}, {BadDisks: true, Power: true}} {
		if sum := stories(t, "COLOD_SIM_YIELDS", 300, opt); *seedFlag == 0 && sum.Yielded == 0 {
			t.Errorf("the stories miss their subject: %+v", sum)
		}
	}
}
