// Package lossy measures what protection costs on a line that loses, reorders and duplicates
// packets. The line is the emulated link between the client and a VM that is a router
// (deploy/lab/line).
//
// Under loss, a connection's rate follows its round trip, which the comparison lengthens by the
// secondary's delay. A short round has only about ten losses, so repeat a low figure with
// -each 10s.
package lossy

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/bench/vmlab"
	"colod/deploy/lab"
	"colod/deploy/lab/transfer"
)

// Benchmark is registered in bench/cmd/bench.
var Benchmark = rig.Benchmark{
	Name: "line", What: "TCP into, out of and through a VM on a bad line", Peer: "an unprotected VM",
	Cases: listCases, Run: run,
}

// The systems, by the names that -system takes. native is a VM without colod, current is this tree,
// and base is an earlier release.
const (
	native  = "native"
	current = "colod"
	base    = "base"
)

// heartbeatTimeout keeps a host that waits for a processor from counting as lost.
const heartbeatTimeout = 3 * time.Second

type runner struct {
	rig.Options
	subjects []subject
	result   *report.Result
}

func chooseSystems(o rig.Options) ([]string, error) {
	all := []string{native, current, base}
	if o.System == "" && o.Base == "" {
		return all[:2], nil
	} else if o.System == "" {
		return all, nil
	}
	asked := strings.Split(o.System, ",")
	for _, name := range asked {
		if !slices.Contains(all, name) {
			return nil, fmt.Errorf("no system %q: want some of %s", name, strings.Join(all, ", "))
		}
	}
	return slices.DeleteFunc(all, func(name string) bool { return !slices.Contains(asked, name) }), nil
}

func run(ctx context.Context, o rig.Options) ([]*report.Result, error) {
	systems, err := chooseSystems(o)
	if err != nil {
		return nil, err
	}
	if o.Quick && o.Case == "" {
		o.Case = strings.Join([]string{routerCase, uploadCase, dnsCase, "nat", "reorder", "ipv6"}, ",")
	}
	r := &runner{Options: o, result: newResult()}
	err = rig.Run(ctx, "line", o.Log, func(t *rig.TB) {
		t.Must(vmlab.Sweep(ctx, o.Log))
		program := vmlab.Program(t)
		for _, system := range systems {
			r.boot(t, system, program)
		}
		for _, s := range chooseStreams(o) {
			r.measureStream(t, s)
		}
		if o.Wants(dnsCase) {
			r.measureForwarder(t)
		}
	})
	if err != nil && ctx.Err() == nil { // the cases before the failure keep their figures
		r.result.Cases = append(r.result.Cases, report.Case{Name: "A failed lab", Systems: []report.System{{Name: "line", Failed: err.Error()}}})
	}
	addGoals(r.result)
	return []*report.Result{r.result}, ctx.Err()
}

func (r *runner) boot(t *rig.TB, system, program string) {
	opt := lab.Options{Program: program, Router: true, Line: plainLine, Native: system == native, Defaults: true, Timeout: heartbeatTimeout}
	if system == base {
		old, name := rig.FindRelease(t, r.Base)
		opt.Releases = map[string]string{lab.HostA: old, lab.HostB: old}
		r.result.How = append(r.result.How, "The system base is "+name+".")
	}
	r.Log("starting the VM of %s", system)
	l, err := vmlab.Up(t, opt)
	t.Must(err)
	s := subject{l, system}
	if !r.Quick {
		for _, spec := range transfer.ListSpecs() { // an emulated VM is slow until its code is translated
			s.sampleStream(t, spec, usualLine+",loss=1%", 0, 300*time.Millisecond)
		}
	}
	r.subjects = append(r.subjects, s)
}

// takeTurns measures one case. Each round has all systems, and begins with another one.
func (r *runner) takeTurns(t *rig.TB, title string, rounds int, measure func(s subject, round int) values) {
	var systems []string
	for _, s := range r.subjects {
		systems = append(systems, s.system)
	}
	sheet := report.NewSheet(title, systems...)
	for round := range rounds {
		bySystem := map[string]values{}
		for i := range r.subjects {
			s := r.subjects[(round+i)%len(r.subjects)]
			bySystem[s.system] = measure(s, round)
			r.Log("%s, %s: %s", title, s.system, bySystem[s.system])
		}
		addRound(sheet, bySystem)
	}
	r.result.Rounds = max(r.result.Rounds, rounds)
	r.result.Cases = append(r.result.Cases, sheet.Case())
	if r.Save != nil {
		t.Must(r.Save([]*report.Result{r.result}))
	}
}

// pace is a rate in bytes per second that does not fill the line.
const pace = 15e6 / 8

func (r *runner) measureStream(t *rig.TB, c stream) {
	const quick = 500 * time.Millisecond
	rounds, each := r.RoundsOr(5, 1), r.EachOr(10*time.Second, quick)
	switch {
	case c.isCell:
		rounds, each = r.RoundsOr(3, 1), r.EachOr(2500*time.Millisecond, quick)
	case c.title == RouterTitle:
		each = r.EachOr(8*time.Second, quick)
	}
	r.takeTurns(t, c.title, rounds, func(s subject, round int) values {
		v := s.sampleStream(t, c.spec, c.line, uint64(round), each)
		if c.title == RouterTitle && s.system != native {
			paced := transfer.Spec{Kind: c.spec.Kind, Rate: pace}
			v[MoreCheckpoints] = v[checkpoints] - s.sampleStream(t, paced, plainLine, 0, each)[checkpoints]
		}
		return v
	})
}

func (r *runner) measureForwarder(t *rig.TB) {
	queries := 100
	if r.Quick {
		queries = 10
	}
	r.takeTurns(t, DNSTitle, r.RoundsOr(3, 1), func(s subject, _ int) values { return s.sampleForwarder(t, 1, queries) })
	r.takeTurns(t, BusyDNSTitle, r.RoundsOr(3, 1), func(s subject, _ int) values { return s.sampleForwarder(t, 8, queries) })
}
