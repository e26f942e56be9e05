package runahead

import (
	"math/rand/v2"
	"strings"
	"testing"
)

// TestChooser plays loads in which an answer differs with one chance after each kind of checkpoint.
func TestChooser(t *testing.T) {
	const epochs = 4000
	random := rand.New(rand.NewPCG(1, 1))
	var c Chooser // each load follows the one before
	for _, load := range []struct {
		name         string
		between      uint64  // answers that agree anyway, before each that may differ
		ahead, level float64 // chance that it does
		least, most  int     // percent of level checkpoints
	}{
		{"all answers differ", 0, 1, 1, 0, 10},
		{"file times", 4, 0.97, 0.3, 88, 100},
		{"random numbers", 4, 1, 1, 0, 15},
		{"handshakes that overlap by chance", 1, 0.2, 0.2, 0, 15},
		{"only file times", 0, 0.97, 0.2, 60, 100},
	} {
		levels := 0
		for range epochs {
			isLevel, chance, agreed := c.Choose(), load.ahead, load.between
			if isLevel {
				levels, chance = levels+1, load.level
			}
			for random.Float64() >= chance {
				agreed += load.between + 1
			}
			c.Observe(isLevel, agreed)
		}
		if share := 100 * levels / epochs; share < load.least || share > load.most {
			t.Errorf("%s: %d %% are level", load.name, share)
		}
	}
}

// TestChooserNoticesANewLoad: NFS begins after a load without gain. A third of its level epochs are
// as short as the others, so a trial can lose by chance.
func TestChooserNoticesANewLoad(t *testing.T) {
	const runs, epochs = 1000, 60
	random, stuck := rand.New(rand.NewPCG(1, 1)), 0
	agreed := map[bool][]uint64{false: {0, 1, 18, 21}, true: {0, 1, 22, 24, 45, 90}}
	for range runs {
		var c Chooser
		for range epochs + random.IntN(lastTrial) {
			c.Observe(c.Choose(), 1)
		}
		levels := 0
		for range epochs {
			isLevel := c.Choose()
			if c.Observe(isLevel, agreed[isLevel][random.IntN(len(agreed[isLevel]))]); isLevel {
				levels++
			}
		}
		if levels < epochs/4 {
			stuck++
		}
	}
	if stuck > runs/5 {
		t.Errorf("%d of %d runs hardly have a level checkpoint", stuck, runs)
	}
}

// TestChooserForgetsAnotherLoad: after a load whose answers mostly agreed, level clocks gain
// nothing.
func TestChooserForgetsAnotherLoad(t *testing.T) {
	for _, load := range []struct {
		name         string
		ahead, level uint64 // answers that agreed in an epoch of the earlier load
		now          uint64 // and in each epoch since
		most         int    // level checkpoints in 100
	}{
		{"a shared counter, then all answers differ", 30, 30, 0, 12},
		{"file times, then all answers differ", 4, 40, 0, 12},
		{"a shared counter, then only a greeting agrees", 30, 30, 1, 16},
		{"file times, then only a greeting agrees", 4, 40, 1, 16},
	} {
		most := 0
		for phase := range lastTrial + 1 {
			var c Chooser
			playEpochs(&c, 200+phase, load.ahead, load.level)
			most = max(most, strings.Count(playEpochs(&c, 100, load.now, load.now), "L"))
		}
		if most > load.most {
			t.Errorf("%s: %d of 100 checkpoints are level", load.name, most)
		}
	}
}

// playEpochs returns the kinds of n checkpoints: L for a level one, and a dot for the other kind.
func playEpochs(c *Chooser, n int, ahead, level uint64) (kinds string) {
	for range n {
		if c.Choose() {
			c.Observe(true, level)
			kinds += "L"
		} else {
			c.Observe(false, ahead)
			kinds += "."
		}
	}
	return kinds
}

// TestChooserKeepsAGain: a few short epochs are chance, and only a longer run is another load.
func TestChooserKeepsAGain(t *testing.T) {
	for _, run := range []struct {
		agreed  []uint64
		isLevel bool
	}{
		{[]uint64{0, 0, 0}, true},
		{[]uint64{0, 0, 0, 0}, false},
		{[]uint64{0, 0, 0, 40, 0, 0, 0}, true},
		{[]uint64{0, 0, 0, 1, 0, 0, 0}, true},
		{[]uint64{1, 1, 1, 1, 1, 1, 1}, true},
		{[]uint64{1, 1, 1, 1, 1, 1, 1, 1}, false},
		{[]uint64{1, 1, 1, 1, 40, 1, 1, 1, 1}, true},
		{[]uint64{12, 12, 12, 12, 12, 12, 12, 12}, true},
	} {
		c := Chooser{ahead: 1, level: 40, isLevel: true}
		for _, agreed := range run.agreed {
			c.Observe(true, agreed)
		}
		if c.isLevel != run.isLevel {
			t.Errorf("after epochs with %v equal answers: %+v", run.agreed, c)
		}
	}
}

// TestChooserForgetsBothMeans: a high mean of an earlier load must not hide a gain in the next one.
func TestChooserForgetsBothMeans(t *testing.T) {
	c := Chooser{ahead: 30, level: 30, gap: lastTrial}
	playEpochs(&c, mostEmpty, 0, 0)
	if playEpochs(&c, 14, 0, 5); !c.isLevel {
		t.Errorf("the first trial has won, and level clocks are not used: %+v", c)
	}
}

// TestChooserTrials: the other kind is tried ever more rarely, and soon again after a change.
func TestChooserTrials(t *testing.T) {
	settled := Chooser{ahead: 2, level: 2, gap: lastTrial}
	for _, c := range []struct {
		name string
		Chooser
		ahead, level uint64
		want         string
	}{
		{"no gain", Chooser{ahead: 2, level: 2}, 2, 2, "..L....L........L................L................L"},
		{"a gain below the margin", settled, 2, 3, "................L................L"},
		{"a gain of less than an answer", Chooser{ahead: 0.5, gap: lastTrial, since: lastTrial}, 1, 1, "L.."},
		{"a gain", settled, 2, 20, "................LLL.LLLL.LLLLLLLL."},
		{"a small gain, whose trials are repeated", settled, 2, 5, "................LLLLLLLL.LLLL."},
		{"long epochs that are no trials", settled, 9, 2, "................L"},
	} {
		if got := playEpochs(&c.Chooser, len(c.want), c.ahead, c.level); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
	playEpochs(&settled, lastTrial+1, 2, 5)
	if got := playEpochs(&settled, 6, 2, 2); got != "L....L" {
		t.Errorf("after a trial that wins, and a repetition that loses: %s", got)
	}
}

// TestChooserMargin: level clocks must gain both a factor and a number, and in more than one epoch.
func TestChooserMargin(t *testing.T) {
	for _, c := range []struct {
		Chooser
		agreed uint64
		want   bool
	}{
		{Chooser{ahead: 10, level: 15}, 15, false},
		{Chooser{ahead: 10, level: 16}, 16, true},
		{Chooser{ahead: 0.5, level: 1}, 1, false},
		{Chooser{ahead: 10, level: 4}, 1e6, false},
		{Chooser{ahead: 10, level: 6}, 1e6, true},
	} {
		if c.Observe(true, c.agreed); c.isLevel != c.want {
			t.Errorf("%+v", c)
		}
	}
}
