package parts

import (
	"context"
	"slices"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/bench/vmlab"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
)

// This file measures what the loss of a host, and of the link between the hosts, costs many VMs.
// The system "base" is an earlier release of colod.

// The names of the figures. Half and All are the times from the lost host's return until so many
// VMs are protected again.
const (
	HostLost      = "longest wait, host lost"
	NewConnection = "new connection's wait, host lost"
	LinkBroken    = "longest wait, link broken"
	Half          = "half are protected"
	All           = "all are protected"
)

// measureSite runs one lab for colod, and one for Options.Base.
func measureSite(ctx context.Context, o rig.Options) ([]*report.Result, error) {
	systems := []string{"colod"}
	if o.Base != "" {
		systems = append(systems, "base")
	}
	sheet := report.NewSheet("site", systems...)
	result := &report.Result{Name: "site"}
	for _, system := range systems {
		err := rig.Run(ctx, "site, "+system, o.Log, func(t *rig.TB) {
			measureLab(t, o, system, func(figure, unit string, value float64) {
				o.Log("%s: %s %.1f %s", system, figure, value, unit)
				sheet.Add(system, figure, unit, "less", value)
			})
		})
		if err != nil {
			result.Cases = append(result.Cases, report.Case{Systems: []report.System{{Name: system, Failed: err.Error()}}})
		}
	}
	result.Cases = append(result.Cases, sheet.Case())
	return []*report.Result{result}, ctx.Err()
}

func measureLab(t *rig.TB, o rig.Options, system string, add func(figure, unit string, value float64)) {
	ctx := t.Context()
	t.Must(vmlab.Sweep(ctx, o.Log))
	opt := lab.Options{VMs: 16, Program: vmlab.Program(t), Defaults: true, Wire: "1gbit"}
	if o.Quick {
		opt.VMs = 2
	}
	if system == "base" {
		program, _ := rig.FindRelease(t, o.Base)
		opt.Releases = map[string]string{lab.HostA: program, lab.HostB: program}
	}
	l, err := vmlab.Up(t, opt)
	t.Must(err)
	var loads []client.Load
	for _, g := range lab.ListVMs(l) {
		loads = append(loads, client.Load{Kind: client.UDPEcho, Name: g.Name, Host: g.IPv4, Rate: 10})
	}
	for range o.RoundsOr(3, 1) {
		// Only the first VM gets new connections. Emulating them in all VMs would take the
		// processors from the promotions.
		connecting := rig.StartConnectingProbe(t, l)
		add(HostLost, "ms", measureWait(t, l, loads, lab.KillHost))
		add(NewConnection, "ms", rig.LongestWait(connecting.Stop(t)))
		began := time.Now()
		_, err := l.Fault(ctx, lab.Heal, "")
		t.Must(err)
		all, err := lab.AwaitSite(ctx, l)
		t.Must(err)
		var times []float64
		for _, st := range all {
			times = append(times, st.Since.Sub(began).Seconds())
		}
		slices.Sort(times)
		add(Half, "s", times[len(times)/2-1])
		add(All, "s", times[len(times)-1])
	}
	add(LinkBroken, "ms", measureWait(t, l, loads, lab.Partition))
}

// measureWait returns the longest wait of any VM's client through a fault, in ms.
func measureWait(t *rig.TB, l *lab.Lab, loads []client.Load, fault string) (longest float64) {
	s, err := l.Client(t.Context(), loads)
	t.Must(err)
	defer s.Close()
	awaitAnswers := func(since []client.Report) []client.Report {
		reports, err := s.Await(2*time.Minute, func(r client.Report) bool {
			return r.Rounds >= 20+since[slices.IndexFunc(since, func(was client.Report) bool { return was.Name == r.Name })].Rounds
		})
		t.Must(err)
		return reports
	}
	mark := func() []client.Report {
		reports, err := s.Mark()
		t.Must(err)
		return reports
	}
	awaitAnswers(mark())
	mark()
	_, err = l.Fault(t.Context(), fault, "")
	t.Must(err)
	reports, err := s.Report()
	t.Must(err)
	for _, r := range awaitAnswers(reports) {
		longest = max(longest, r.PauseMS)
	}
	return longest
}
