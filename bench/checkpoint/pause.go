// Package checkpoint measures how long checkpoints pause a busy VM, and how much of that time is
// QEMU's own. It runs colod's relays without the daemons, so a pause lasts for the whole
// checkpoint. QEMU bounds that time, because it writes the changed memory as one stream.
package checkpoint

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/bench/vmlab"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/guest"
	"colod/deploy/lab/workload/image"
	"colod/internal/util/bounded"
	"colod/qmp"
)

// Pause is registered in bench/cmd/bench.
var Pause = rig.Benchmark{
	Name: "pause", What: "stop time at 1 Gbit/s", Peer: "QEMU without a wire",
	Cases: func() (names []string) {
		for _, w := range listWorks() {
			names = append(names, nameCase(w))
		}
		return names
	},
	Run: runPause,
}

const (
	// At 10 Gbit/s, comparing pages often takes longer than sending them.
	wireRate   = "1gbit"
	running    = 250 * time.Millisecond // from one checkpoint to the next request
	stopMedian = "stop time, median"
)

// wantedPause is the longest acceptable pause in ms for each work, which is a load that keeps the
// VM busy (guest.Works). The databases change few bytes in many pages, so sending differences
// shortens their checkpoints, whereas sort fills new memory that only partly compresses.
var wantedPause = map[string]float64{"sort": 40, "redis": 12, "pgbench": 8}

func listWorks() (all []guest.Work) {
	for _, w := range guest.Works {
		if wantedPause[w.Name] > 0 {
			all = append(all, w)
		}
	}
	return all
}

func nameCase(w guest.Work) string { return w.Name + "-" + wireRate }

func runPause(ctx context.Context, o rig.Options) ([]*report.Result, error) {
	res := &report.Result{Name: "pause", Title: "Pauses at 1 Gbit/s", Rounds: o.RoundsOr(3, 1), How: how, Limits: limits}
	err := rig.Run(ctx, res.Name, o.Log, func(t *rig.TB) {
		t.Must(vmlab.Sweep(t.Context(), o.Log))
		l, err := vmlab.Up(t, lab.Options{Bare: true, Program: vmlab.Program(t), Progress: func(s string) { o.Log("lab: %s", s) }})
		t.Must(err)
		_, err = l.SlowWire(t.Context(), wireRate) // the limit ends with the lab
		t.Must(err)
		for n, w := range listWorks() {
			if !o.Wants(nameCase(w)) || o.Quick && n > 0 && o.Case == "" {
				continue
			}
			t.Must(rig.Run(t.Context(), w.What, o.Log, func(t *rig.TB) { measureWork(t, o, l, w, res) }))
		}
	})
	return []*report.Result{res}, err
}

// measureWork boots a VM, and adds a case and its goal to res. The channels take turns: QEMU's own
// unix socket, and colod's relays (pair.go).
func measureWork(t *rig.TB, o rig.Options, l *lab.Lab, w guest.Work, res *report.Result) {
	many, title := 20, w.What+", 1 Gbit/s"
	if o.Quick {
		many = 3
	}
	sh := report.NewSheet(title, ownUnix, differences)
	h := newHost(t, l, "colod.work="+w.Name, guest.WorkBegins, func(cfg *qmp.QEMUConfig) { equip(t, cfg, w.Software, o.Log) })
	for round := range res.Rounds {
		for i := range channels {
			ch := channels[(i+round)%len(channels)]
			t.Must(rig.Run(t.Context(), ch.name, o.Log, func(t *rig.TB) {
				stops := measure(t, h.protect(t, ch), many, sh)
				o.Log("%s: round %d/%d %-18s stop p50 %6.2f p90 %6.2f ms", title, round+1, res.Rounds, ch.name, report.Median(stops), report.Percentile(stops, 90))
			}))
		}
	}
	res.Cases = append(res.Cases, sh.Case())
	f, _ := res.Find(title, differences, stopMedian)
	res.AtMost(fmt.Sprintf("stop time, %s, %s", title, differences), wantedPause[w.Name], f.Median, "ms")
}

// equip gives a VM the software that its work needs, and memory for that.
func equip(t *rig.TB, cfg *qmp.QEMUConfig, software string, log func(string, ...any)) {
	if software == "" {
		return
	}
	initrd := filepath.Join(t.TempDir(), "initrd.img")
	t.Must(image.Builder{Progress: func(s string) { log("guest image: %s", s) }}.Extend(t.Context(), cfg.Initrd, software, initrd))
	cfg.Initrd, cfg.Memory = initrd, 2*memory
}

// measure takes many checkpoints and returns the stop times in ms.
func measure(t *rig.TB, p *protection, many int, sh *report.Sheet) []float64 {
	var stop, ask, send, load, size, wire []float64
	inMS := func(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
	const warm = 3 // the first ones carry what changed in the first copy
	for i := range warm + many {
		if bounded.Sleep(t.Context(), running) != nil {
			t.Fatalf("%v", t.Context().Err())
		}
		s, err := p.checkpoint(t.Context())
		t.Must(err)
		if i < warm {
			continue
		}
		stop = append(stop, inMS(s.Pause()))
		ask = append(ask, inMS(s.Stopped.Sub(s.Triggered)))
		if p.ch.relay {
			send, load, size = append(send, inMS(s.relay.Transfer)), append(load, inMS(s.relay.Load)), append(size, float64(s.relay.Bytes)/(1<<20))
			wire = append(wire, float64(s.relay.Wire)/(1<<20))
		}
	}
	name := p.ch.name
	sh.Add(name, stopMedian, "ms", "less", report.Median(stop))
	sh.Add(name, "stop time, p90", "ms", "less", report.Percentile(stop, 90))
	sh.Add(name, "stop time, shortest", "ms", "less", report.Percentile(stop, 0))
	sh.Add(name, "stop time, longest", "ms", "less", report.Percentile(stop, 100))
	sh.Add(name, "from the trigger to the stop, median", "ms", "less", report.Median(ask))
	if p.ch.relay {
		sh.Add(name, "transfer, median", "ms", "less", report.Median(send))
		sh.Add(name, "load, median", "ms", "less", report.Median(load))
		sh.Add(name, "state, median", "MiB", "less", report.Median(size))
		sh.Add(name, "on the wire, median", "MiB", "less", report.Median(wire))
	}
	return stop
}

var how = []string{
	"A VM of 256 MiB with one vCPU works without a rest, and runs for " + running.String() + " between two checkpoints. " +
		"PostgreSQL has 512 MiB, and serves pgbench with four clients and 200,000 accounts, with its files in memory.",
	"*Stop time* is from STOP to RESUME of the primary, by QEMU's stamps. *Transfer* lasts from the secondary's report that it has stopped until it has " +
		"all of the state. *Load* lasts from there until it runs.",
	"*" + ownUnix + "* uses neither colod nor the wire. It is the floor: the time in which one QEMU writes the changed memory, and the other one reads and loads it.",
	"The relays run in the benchmark's process, without the priority that colod has over virtual CPUs.",
}

var limits = []string{
	"Both hosts share this machine's processors and memory bandwidth, so the two QEMUs take turns where real hosts work side by side. " +
		"A real link adds a round trip to each checkpoint.",
	"Without KVM the vCPU is emulated: stopping it and writing to a clean page cost more than in hardware.",
	"QEMU does not report a checkpoint's bytes, so only colod's channel has figures for state and transfer. The stream is the same.",
}
