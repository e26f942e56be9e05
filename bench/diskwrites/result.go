package diskwrites

import (
	"colod/bench/report"
	"colod/bench/rig"
)

// This file names the figures of the benchmark disk-writes, and sets their goals. A goal is a bound
// that colod should meet. A floor is the best possible value, and a better one shows an error of
// the method (rig/floor.go).

// Titles of the cases.
const (
	idleTitle       = "Idle VM"
	idleWritesTitle = "Hosts' writes for an idle VM"
	coldTitle       = "Scattered synced writes, the first ones"
	warmTitle       = "Scattered synced writes, later"
	atOnceTitle     = "Scattered synced writes, 8 at once"
	directTitle     = "Bulk write with O_DIRECT"
	cachedTitle     = "Bulk write through the guest's page cache"
	reprotectTitle  = "Takeover under scattered writes"
)

// figure is a row of a case's table.
type figure struct {
	name, unit, better string
	protectedOnly      bool // the case has no unprotected VM
	colodOnly          bool // nor has it QEMU's own COLO
}

var (
	latency        = figure{name: "mean latency", unit: "ms", better: "less"}
	syncsPerWrite  = figure{name: "syncs on both hosts per write", better: "less"}
	busiestThread  = figure{name: "busiest thread per write", unit: "µs", better: "less"}
	allThreads     = figure{name: "all threads per write", unit: "µs", better: "less"}
	writeRate      = figure{name: "writes", unit: "/s", better: "more"}
	medianWait     = figure{name: "a client's median wait", unit: "ms", better: "less"}
	p99Wait        = figure{name: "a client's p99 wait", unit: "ms", better: "less"}
	byteRate       = figure{name: "rate", unit: "MiB/s", better: "more"}
	longestWait    = figure{name: "a client's longest wait", unit: "ms", better: "less"}
	untilProtected = figure{"until protected", "s", "less", true, true}
	resyncRead     = figure{"read by the resync", "MiB", "less", true, true}
	writtenPerHour = figure{"written per hour", "MiB", "less", true, true}
	flushesPerHour = figure{"disk flushes per hour", "", "less", true, true}
)

func leastPause(disks string) figure {
	return figure{"least pause with " + disks, "ms", "less", true, false}
}

func pauseGrowth(disks string) figure {
	return figure{"pause with " + disks + ", of that with " + idleDisks[0].name, "", "less", true, false}
}

// summarize makes the result, with the figures that are wanted.
func (r *runner) summarize() *report.Result {
	res := &report.Result{
		Name: "disk-writes", Title: "Disk writes", Rounds: r.Options.Rounds,
		How: []string{
			"The VM has 1 processor and 256 MiB, and its images are raw on ext4. The daemons have the shipped defaults, with TLS and etcd, but a heartbeat timeout of " + heartbeatTimeout.String() + ". " +
				"The system base is " + r.baseName + ", and qemu is QEMU's own COLO with its own block replication; qemu-250 has a checkpoint every 250 ms. Ratios are to a table's first column.",
			"Scattered writes have 4 KiB, in a working set of 4 GiB on a disk of 64 GiB. A bulk write has 1 GiB and no sync. Processor times leave out the vCPUs.",
			rig.ClosingCheckpoint,
			"Unless -rounds is given, there are 3 rounds. The first scattered writes happen once for each boot.",
		},
		Limits: []string{
			"Both hosts share one machine and one disk, and their wire has no limit. Their file systems are on loop devices, whose files the machine caches.",
			"The systems are measured one after the other, and a system's rounds of writes share one boot.",
			"A sixteenth of the working set holds data. A resync of a full one reads more.",
		},
	}
	for _, title := range r.titles {
		res.Cases = append(res.Cases, r.sheets[title].Case())
	}
	for _, f := range r.failures {
		res.Cases = append(res.Cases, report.Case{Name: "A failed lab", Systems: []report.System{f}})
	}
	atMost := func(title string, f figure, least, want float64, pick func(report.Figure) float64) {
		if got, ok := res.Find(title, current, f.name); ok {
			res.AtMost(title+": "+f.name, want, pick(got), f.unit)
			rig.CheckFloor(res, least)
			if f.unit == "" {
				rig.MarkRatio(res, len(got.Rounds))
			}
		}
	}
	compare := func(bound func(string, float64, float64, string), title string, f figure, want float64) {
		ours, _ := res.Find(title, current, f.name)
		if theirs, _ := res.Find(title, qemu, f.name); ours.Median > 0 && theirs.Median > 0 {
			bound(title+": "+f.name+", of "+qemu, want, ours.Median/theirs.Median, "")
			rig.MarkRatio(res, min(len(ours.Rounds), len(theirs.Rounds)))
		}
	}
	median, worst := func(f report.Figure) float64 { return f.Median }, func(f report.Figure) float64 { return f.Max }
	for _, disks := range idleDisks[1:] {
		if len(disks.sizes) == 1 { // each further device lengthens the pause, whatever its size
			atMost(idleTitle, pauseGrowth(disks.name), 1/1.2, 1.2, median) // a larger disk cannot shorten a pause
		}
	}
	for _, title := range []string{directTitle, cachedTitle} {
		atMost(title, longestWait, 0, 100, worst)
		compare(res.AtLeast, title, byteRate, 0.9) // an unprotected VM only fills one page cache
	}
	atMost(warmTitle, syncsPerWrite, 1.95, 2.05, median) // one on each host
	compare(res.AtMost, warmTitle, busiestThread, 1)
	return res
}
