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
