package scale

import (
	"fmt"
	"math"
	"strings"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/deploy/lab"
)

// This file defines the first tables of bench/REPORT.md: their texts, their columns, and the goals
// that colod should meet. A floor is the best value that is possible, so a better one shows an
// error of the method (rig/floor.go).

// table is a section of the report.
type table struct {
	name, title string
	how         []string
	columns     []figure // those that the report shows; the results have all
	floors      []lineFloor
	goals       func(goalSetter)
}

// lineFloor is the least median that a figure can have, in the lines whose title begins with a
// text.
type lineFloor struct {
	title  string
	figure figure
	least  float64
}

// checkFloors returns why a line is impossible, or "".
func (t *table) checkFloors(title string, line report.System) string {
	for _, want := range t.floors {
		for _, f := range line.Values {
			if strings.HasPrefix(title, want.title) && f.Name == want.figure.name && f.Median < want.least {
				return rig.DescribeBelowFloor(f.Name, f.Median, want.least)
			}
		}
	}
	return ""
}

// tables are in the order of the report.
var tables = []*table{loadsTable, recoveryTable, disksTable, pausesTable, answersTable, largeTable, syncedTable}

var (
	longestWaitMS     = figure{"longest wait", "ms", less}
	pausedInWaitMS    = figure{"of it paused", "ms", neither}
	sentInWaitMiB     = figure{"sent in it", "MiB", neither}
	takeoverWaitMS    = figure{"wait at takeover", "ms", less}
	newConnectionMS   = figure{"new connection's wait", "ms", less}
	checkpointCount   = figure{"checkpoints", "", less}
	longestPauseMS    = figure{"longest pause", "ms", less}
	pauseMS           = figure{"pause", "ms", less}
	pausedShare       = figure{"time paused", "%", less}
	wireShare         = figure{"wire per changed byte", "", less}
	achievedRate      = figure{"rate", "MiB/s", more}
	unprotectedS      = figure{"unprotected", "s", less}
	residentMiB       = figure{"secondary's memory", "MiB", less}
	readMiB           = figure{"data read", "MiB", less}
	answerMS          = figure{"response time", "ms", less}
	roundTrips        = figure{"round trips", "", less}
	daemonMicros      = figure{"daemons' CPU per request", "µs", less}
	primaryMicros     = figure{"primary daemon's CPU", "µs", less}
	answerRate        = figure{"answers", "/s", more}
	heldMS            = figure{"output held", "ms", less}
	medianWriteMS     = figure{"median write", "ms", less}
	longestWriteMS    = figure{"longest write", "ms", less}
	writeRate         = figure{"8 writers", "/s", more}
	checkpointsPer100 = figure{"checkpoints per 100", "", less}
)

// preface is what all tables have in common.
func preface(p programs, accel string) []string {
	vms := "There is no KVM, so the VMs are emulated, which makes them slow and their waits longer. Their checkpoints are not slower, so they look cheaper than they are. "
	if accel == "kvm" {
		vms = "The VMs run with KVM. "
	}
	disks := fmt.Sprintf("Each VM has a thin disk of %s, and one vCPU unless its line says otherwise. ", sizeWords(largeDisk))
	if p.base != "" {
		disks += fmt.Sprintf("The figures are [checked](#worse-than-the-base) against the *base* %s, an earlier release. ", p.baseName)
	}
	return []string{
		fmt.Sprintf("*colod* is %s with the shipped defaults, which include TLS between the hosts. ", p.version) +
			"*QEMU* is QEMU's own COLO with colo-compare and block replication, without encryption, at its default checkpoint interval of 20 s. " +
			"*QEMU-250* has 250 ms, as a user would choose who wants colod's 100 ms for the longest pause.",
		disks + "Unless a table says otherwise, the wire between the hosts carries 1 Gbit/s. " +
			"A *wait* is what a client sees that asks an echo service every 10 ms. A *pause* is how long a checkpoint stops the VM. " +
			"Wanted waits, wire shares and sizes must hold in the worst round, ratios and other figures for the median.",
		"Both hosts, the witness and the client share one machine's processors and disk. " + vms +
			"The systems run one after the other, and a system's rounds share one boot.",
	}
}

var loadsTable = &table{
	name: "loads", title: "A VM that changes much memory",
	how: []string{
		fmt.Sprintf("A VM of 1 GiB *writes* %s of new memory at 20 MiB/s, keeps an *upload* of %s at 20 MiB/s, or *reads* %s from a second disk at full speed. ",
			sizeWords(fullSizes.write), sizeWords(fullSizes.upload), sizeWords(fullSizes.read)) +
			"Both copies get the same bytes, which is colod's best case. *Differing writes* are its worst. Nothing compresses. " +
			rig.ClosingCheckpoint + " The wire share leaves out the upload itself. QEMU does not replicate the second disk.",
	},
	columns: []figure{longestWaitMS, pausedShare, wireShare, achievedRate},
	floors:  []lineFloor{{differingWrites, wireShare, 1}},
	goals: func(g goalSetter) {
		for smp := 1; smp <= 2; smp++ {
			for _, load := range []string{writes, differingWrites, uploads, reads} {
				g.atMost(rowTitle(load, smp), longestWaitMS, 100)
			}
			// Under uploads and reads, each shorter wait raises the wire share, so they have no such goal.
			g.atMost(rowTitle(writes, smp), wireShare, .15)
		}
		g.limit(differingWrites, pausedShare.name, pausedShare, typical, 12)
	},
}

var recoveryTable = &table{
	name: "recovery", title: "From a loss until protected",
	how: []string{
		"The primary's QEMU of an idle VM is killed, or its host is lost and returns. The *longest wait* includes the first copy to the new secondary. " +
			"With a host lost, a *new connection* begins every 50 ms. " +
			"QEMU cannot protect a VM again, so its line has the first protection. Nor can it detect a loss, so the benchmark orders its takeover at once, or 250 ms after a host's loss.",
	},
	columns: []figure{takeoverWaitMS, newConnectionMS, longestWaitMS, unprotectedS, residentMiB},
	floors: []lineFloor{
		{lossTitle(smallMemory, 0, lab.KillHost), takeoverWaitMS, milliseconds(detection) - 50}, // the last heartbeat may be 50 ms old
		// A new connection may begin another 50 ms after the loss.
		{lossTitle(smallMemory, 0, lab.KillHost), newConnectionMS, milliseconds(detection) - 100},
		{lossTitle(2*gib, fullSizes.usedMemory, lab.KillQEMU), unprotectedS, 8 * float64(fullSizes.usedMemory) / 1e9},
	},
	goals: func(g goalSetter) {
		small := lossTitle(smallMemory, 0, lab.KillQEMU)
		for smp := 1; smp <= 2; smp++ {
			large := rowTitle(lossTitle(fullSizes.largeMemory, 0, lab.KillQEMU), smp)
			g.ratioAtMost(large+": longest wait, of that with "+small, large, longestWaitMS, rowTitle(small, smp), 2)
			g.atMost(large, residentMiB, 1024)
			hostLost := rowTitle(lossTitle(smallMemory, 0, lab.KillHost), smp)
			g.atMost(hostLost, takeoverWaitMS, 320)
			g.atMost(hostLost, newConnectionMS, 320)
		}
	},
}

var disksTable = &table{
	name: "disks", title: "Protecting a large disk again",
	how: []string{
		fmt.Sprintf("A second disk holds %s of data. The VM writes %s, and then the roles change. ", sizeWords(fullSizes.diskData), sizeWords(diskChange)) +
			"*Data read* is that of the host that reads more, until the VM is protected. QEMU leaves this copy to its operator.",
	},
	columns: []figure{readMiB, unprotectedS, longestWaitMS},
	goals: func(g goalSetter) {
		for smp := 1; smp <= 2; smp++ {
			for _, event := range []string{afterSwitchover, afterTakeover} {
				g.atMost(rowTitle(event, smp), readMiB, diskChange/mib+256)
			}
		}
	},
}

var pausesTable = &table{
	name: "pauses", title: "Pauses of requested checkpoints",
	how: []string{
		"A checkpoint of the idle VM is requested every 50 ms, so QEMU's own interval does not matter. The range is that of single pauses.",
	},
	columns: []figure{pauseMS, pausedShare},
	goals: func(g goalSetter) {
		g.limit(idleTitle, "least pause", pauseMS, least, 6)
	},
}

var answersTable = &table{
	name: "answers", title: "What an answer costs",
	how: []string{
		"One client asks for 16 bytes over HTTP every 5 ms. They are *equal* in both copies, or *differing*. Eight clients of *redis* count their own keys without a rest, or share *one counter*. " +
			"*TLS* opens a connection per request. CPU is per answer, and includes idle work. *Round trips* between the hosts add to the response time on a real network.",
	},
	columns: []figure{answerMS, primaryMicros, checkpointsPer100, pausedShare, roundTrips},
	// Round trips are estimated from times, and then rounded. The last checkpoint may be recorded
	// late.
	floors: []lineFloor{{"", roundTrips, 0.5}, {differingTitle, roundTrips, 1.5}, {differingTitle, checkpointsPer100, 90}},
	goals: func(g goalSetter) {
		g.limit(redisTitle, primaryMicros.name, primaryMicros, typical, 120)
		for _, title := range []string{differingTitle, fourDisksTitle} {
			g.limit(title, roundTrips.name+", rounded", roundTrips, func(f report.Figure) float64 { return math.Round(f.Median) }, 2)
		}
		g.limit(counterTitle, pausedShare.name, pausedShare, typical, 16)
	},
}

var largeTable = &table{
	name: "large-checkpoint", title: "Large checkpoints",
	how: []string{
		"A quiet VM writes memory that differs, at full speed. With `max_pause`, `dirty_limit` and `idle_interval` off, one checkpoint carries it all. " +
			"The *sudden* load has the defaults, and shows its longest pause.",
	},
	columns: []figure{pauseMS, heldMS, longestWaitMS},
	floors:  []lineFloor{{"", wireShare, 1}},
	goals: func(g goalSetter) {
		g.limit(mediumTitle, "least pause", pauseMS, least, 30)
		g.limit(hugeTitle, "least pause", pauseMS, least, 280)
		g.limit(suddenTitle, "median longest wait", longestWaitMS, typical, 250)
	},
}

var syncedTable = &table{
	name: "synced-writes", title: "Disk writes during checkpoints",
	how:     []string{"The VM writes 20 MiB/s of memory that differs. A client times synced disk writes over HTTP. The rate includes a closing checkpoint."},
	columns: []figure{medianWriteMS, longestWriteMS, writeRate},
}
