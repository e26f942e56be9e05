package systems

import (
	"context"
	"fmt"
	"slices"
	"time"

	"colod/bench/load"
	"colod/bench/report"
	"colod/bench/rig"
	"colod/bench/vmlab"
	"colod/internal/lab"
)

// Equal measures what equal answers cost. Its systems are up at the same time, and take turns within seconds. In [Benchmark] minutes lie
// between two systems, in which a machine's speed can change by more than the systems differ.
var Equal = rig.Benchmark{
	Name: "equal", What: "redis and HTTP with equal answers in each mode, and where the processor time goes", Peer: "two unprotected VMs",
	Cases: func() []string { return equalLoads },
	Run: func(ctx context.Context, o rig.Options) ([]*report.Result, error) {
		r, err := runEqual(ctx, o)
		return []*report.Result{r}, err
	},
}

var equalLoads = []string{"redis", "http-static"}

// Figures of Equal.
const (
	equalRate = "rate"
	toBetter  = "rate to the better fixed mode"
)

func runEqual(ctx context.Context, o rig.Options) (*report.Result, error) {
	rounds, each := o.RoundsOr(7, 1), o.EachOr(2*time.Second, 300*time.Millisecond)
	res := &report.Result{Name: "equal", Title: "Equal answers", Rounds: rounds, How: howEqual(each), Limits: limitsEqual}
	names := []string{twin, lockstep, adaptive, epoch}
	if o.Quick {
		names = names[1:2]
	}
	err := rig.Run(ctx, res.Name, o.Log, func(t *rig.TB) {
		t.Must(vmlab.Sweep(ctx, o.Log))
		program, systems := vmlab.Program(t), map[string]*running{}
		for _, name := range names {
			s, err := up(t, name, program)
			t.Must(err)
			systems[name] = s
		}
		for _, kind := range equalLoads {
			if !o.Wants(kind) {
				continue
			}
			sh, order := report.NewSheet(caseName(kind), names...), slices.Clone(names)
			for _, name := range order { // an emulated guest is slow while it translates code
				_, err := systems[name].load(t.Context(), kind, each, 0)
				t.Must(err)
			}
			for round := range rounds {
				slices.Reverse(order)
				rates := map[string]float64{}
				for _, name := range order {
					rates[name] = systems[name].account(t, sh, name, kind, each)
					o.Log("%s: round %d/%d %-18s %-11s %7.1f a second", res.Name, round+1, rounds, name, kind, rates[name])
				}
				if !o.Quick {
					sh.Add(adaptive, toBetter, "", "more", rates[adaptive]/max(rates[lockstep], rates[epoch]))
				}
			}
			res.Cases = append(res.Cases, sh.Case())
		}
	})
	if err != nil {
		return nil, err
	}
	for i, kind := range equalLoads {
		if f, ok := res.Find(caseName(kind), lockstep, equalRate); ok && f.RatioTo != "" {
			res.AtLeast(kind+" in lockstep, of two unprotected VMs on the same processors", []float64{.85, .9}[i], f.Ratio, "")
		}
		if f, ok := res.Find(caseName(kind), adaptive, toBetter); ok {
			res.AtLeast(kind+" in adaptive mode, of the better fixed mode", .95, f.Median, "")
		}
	}
	return res, nil
}

// account puts a load on the system, and adds its rate and what each part has used for a request. It returns the rate.
func (s *running) account(t *rig.TB, sh *report.Sheet, name, kind string, each time.Duration) float64 {
	before := s.used(t)
	out, err := s.load(t.Context(), kind, each, 0)
	t.Must(err)
	after, ops := s.used(t), float64(out.Ops)
	k, _ := load.Find(kind)
	sh.Add(name, equalRate, "1/s", "more", throughput(k, &out))
	all := time.Duration(out.CPU * float64(len(s.labs)) * float64(time.Second))
	sh.Add(name, "CPU of the clients per request", "us", "less", all.Seconds()*1e6/ops)
	for i, part := range []string{"the first VM", "the second VM", "both daemons"} {
		all += after[i] - before[i]
		sh.Add(name, "CPU of "+part+" per request", "us", "less", (after[i]-before[i]).Seconds()*1e6/ops)
	}
	sh.Add(name, "CPUs used by all parts", "", "", all.Seconds()/out.Seconds)
	return throughput(k, &out)
}

// used is the processor time of the system's two VMs, and of its daemons together.
func (s *running) used(t *rig.TB) (all [3]time.Duration) {
	of := func(pid int, err error) time.Duration {
		t.Must(err)
		c, err := rig.ProcessCPU(pid)
		t.Must(err)
		return c.Total
	}
	l := s.labs[0]
	if len(s.labs) == 2 {
		return [3]time.Duration{of(l.VM(lab.NodeA)), of(s.labs[1].VM(lab.NodeA))}
	}
	return [3]time.Duration{of(l.VM(lab.NodeA)), of(l.VM(lab.NodeB)), of(l.Daemon(lab.NodeA)) + of(l.Daemon(lab.NodeB))}
}

func howEqual(each time.Duration) []string {
	return []string{
		fmt.Sprintf("The guests and systems are those of *Whole systems on real virtual machines*, but all systems are up at the same time. They get the load in turns, for %s "+
			"each, after one turn that does not count.", each),
		"A request of *two natives* is one request to each of the two VMs, as in lockstep. In lockstep the first VM is the primary. *CPU* of a VM is that of its whole QEMU.",
	}
}

var limitsEqual = []string{
	"The systems that wait use processor time too: for heartbeats, and for a checkpoint now and then.",
	"Both VMs, both daemons and the client share this machine's processors. In epochs the secondary VM is paused, which leaves a processor to the others. On two hosts that is no advantage.",
}
