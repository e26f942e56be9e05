package need

import (
	"strconv"
	"testing"
)

func TestFourSeedsRunEachCaseOnce(t *testing.T) {
	t.Setenv("COLOD_LONG", "")
	t.Setenv("COLOD_SAMPLE", "1")
	var runs [20]int
	for seed := 7; seed < 11; seed++ {
		t.Setenv("COLOD_SEED", strconv.Itoa(seed))
		for i := range runs {
			RunCase(t, strconv.Itoa(i), func(*testing.T) { runs[i]++ })
		}
	}
	for i, n := range runs {
		if n != 1 {
			t.Errorf("case %d ran %d times", i, n)
		}
	}
}

func TestScenarioHasOneTurnInFour(t *testing.T) {
	t.Setenv("COLOD_LONG", "")
	t.Setenv("COLOD_QUICK", "1")
	runs := 0
	for seed := range 4 {
		t.Setenv("COLOD_SEED", strconv.Itoa(seed))
		t.Run(strconv.Itoa(seed), func(t *testing.T) { Turn(t); runs++ })
	}
	if runs != 1 {
		t.Errorf("it ran %d times", runs)
	}
}
