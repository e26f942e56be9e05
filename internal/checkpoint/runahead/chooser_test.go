package runahead

import (
	"math/rand/v2"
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
