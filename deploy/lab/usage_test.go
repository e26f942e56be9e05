package lab

import "testing"

func TestUsageGrowth(t *testing.T) {
	// life is a process of which the descriptors are as fds says for each sample; nothing else
	// changes.
	life := func(pid, samples int, spare bool, fds func(i int) int) (all []usageSample) {
		for i := range samples {
			all = append(all, usageSample{pid: pid, spare: spare, fds: fds(i)})
		}
		return all
	}
	steady := func(n int) func(int) int { return func(int) int { return n } }
	leaking := func(i int) int { return 45 + 3*i }
	for _, c := range []struct {
		name        string
		first, then []usageSample
		leaks       int
	}{
		{"steady", life(1, 20, false, steady(47)), nil, 0},
		{"leak", life(1, 20, false, leaking), nil, 1},
		{"leak of a spare", life(1, 20, true, leaking), nil, 1},
		{"leak of a process that lived less long than another", life(1, 30, false, steady(47)), life(2, 20, false, leaking), 1},
		{"a spare gets a VM", life(1, 15, true, steady(30)), life(1, 15, false, steady(47)), 0},
		{"a leak of which no role sees 12 samples", life(1, 7, true, steady(30)), life(1, 11, false, leaking), 1},
		{"a spare gets a VM, and leaks", life(1, 15, true, steady(30)), life(1, 15, false, leaking), 1},
	} {
		log := UsageLog{by: map[string][]usageSample{"b": append(c.first, c.then...)}}
		if got := log.Summary()["b"].Growth; len(got) != c.leaks {
			t.Errorf("%s: %q, want %d leaks", c.name, got, c.leaks)
		}
	}
}
