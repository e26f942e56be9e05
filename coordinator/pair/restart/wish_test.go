package restart

import (
	"testing"
	"time"
)

func TestMerge(t *testing.T) {
	reboot := Wish{Rev: 7, Stage: ShutDown, Generation: 5, Why: Reboot}
	moved := Wish{Rev: 7, Stage: Await, Generation: 6, Why: Reboot}
	for name, c := range map[string]struct{ a, b, want Wish }{
		"the first news":               {Wish{}, reboot, reboot},
		"progress":                     {reboot, moved, moved},
		"a shutdown beats progress":    {reboot.Reach(Cancelled), moved, moved.Reach(Cancelled)},
		"a later request":              {Wish{Rev: 6, Stage: Cancelled, Generation: 5}, reboot, reboot},
		"a shutdown that knew no wish": {Wish{Stage: Cancelled, Generation: 6}, reboot, moved.Reach(Cancelled)},
	} {
		if one, other := Merge(c.a, c.b), Merge(c.b, c.a); one != c.want || other != c.want {
			t.Errorf("%s: %+v and %+v, want %+v", name, one, other, c.want)
		}
	}
}

func TestAge(t *testing.T) {
	w := Wish{Stage: ShutDown, Grace: 3 * time.Minute}
	for age, want := range map[time.Duration]Stage{17 * time.Minute: ShutDown, 19 * time.Minute: Await, 34 * time.Minute: Over, -time.Hour: Over} {
		if got := w.Age(age).Stage; got != want {
			t.Errorf("after %s: stage %d, want %d", age, got, want)
		}
	}
}

func TestCheck(t *testing.T) {
	for _, w := range []Wish{{Stage: Cancelled + 1}, {Grace: -1}, {Why: "a; b"}, {Host: "\x1b[2J"}} {
		if w.Check() == nil {
			t.Errorf("%+v is accepted", w)
		}
	}
}
