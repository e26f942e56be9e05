package scale

import (
	"fmt"
	"math"

	"colod/bench/internal/release"
	"colod/internal/lab"
)

// table is a section of the report.
type table struct {
	name, title string
	how         []string
	columns     []figure // those that the report shows; the results have all
	goals       func(goalSetter)
}

// tables are in the order of the report.
var tables = []*table{loadsTable, recoveryTable, disksTable, pausesTable, answersTable, largeTable, syncedTable}

var (
	longestWaitMS     = figure{"longest wait", "ms"}
	pausedInWaitMS    = figure{"of it paused", "ms"}
	sentInWaitMiB     = figure{"sent in it", "MiB"}
	takeoverWaitMS    = figure{"wait at takeover", "ms"}
	checkpointCount   = figure{"checkpoints", ""}
	longestPauseMS    = figure{"longest pause", "ms"}
	pauseMS           = figure{"pause", "ms"}
	pausedShare       = figure{"time paused", "%"}
	wireShare         = figure{"wire per changed byte", ""}
	achievedRate      = figure{"rate", "MiB/s"}
	unprotectedS      = figure{"unprotected", "s"}
	residentMiB       = figure{"secondary's memory", "MiB"}
	readMiB           = figure{"data read", "MiB"}
	answerMS          = figure{"response time", "ms"}
	roundTrips        = figure{"round trips", ""}
	daemonMicros      = figure{"daemons' CPU per request", "µs"}
	primaryMicros     = figure{"primary daemon's CPU", "µs"}
	answerRate        = figure{"answers", "/s"}
	heldMS            = figure{"output held", "ms"}
	medianWriteMS     = figure{"median write", "ms"}
	longestWriteMS    = figure{"longest write", "ms"}
	writeRate         = figure{"8 writers", "/s"}
	checkpointsPer100 = figure{"checkpoints per 100", ""}
)

// preface is what all tables have in common.
func preface(p programs, accel string) []string {
	vms := "There is no KVM, so the VMs are emulated, which makes them slow and their waits longer. Their checkpoints are not slower, so they look cheaper than they are. "
	if accel == "kvm" {
		vms = "The VMs run with KVM. "
	}
	disks := fmt.Sprintf("Each VM has a thin disk of %s. ", sizeWords(largeDisk))
	if p.base != "" {
		if release.RefusesThinDisks(p.baseName) {
			disks = fmt.Sprintf("Each VM has a thin disk of %s. ", sizeWords(writtenSet))
		}
		disks += fmt.Sprintf("*%s* is an earlier release. ", p.baseName)
	}
	return []string{
		fmt.Sprintf("*colod* is %s with the shipped defaults, which include TLS between the hosts. ", p.version) +
			"*QEMU* is QEMU's own COLO with colo-compare and block replication, without encryption, at its default checkpoint interval of 20 s. " +
			"*QEMU-250* has 250 ms, as a user would choose who wants colod's 100 ms for the longest pause.",
		disks + "Unless a table says otherwise, the wire between the hosts carries 1 Gbit/s. " +
			"A *wait* is what a client sees that asks an echo service every 10 ms. A *pause* is how long a checkpoint stops the VM. " +
			"Wanted waits, wire shares and sizes must hold in the worst round, ratios and other figures for the median.",
		"Both hosts, the witness and the client share one machine's processors and disk. " + vms +
			"The systems run one after the other, and a system's rounds share one boot. Times will differ on your hosts.",
	}
}

var loadsTable = &table{
	name: "loads", title: "A VM that changes much memory",
	how: []string{
		fmt.Sprintf("A VM of 1 GiB *writes* %s of new memory at 20 MiB/s, keeps an *upload* of %s at 20 MiB/s, or *reads* %s from a second disk at full speed. ",
			sizeWords(fullSizes.write), sizeWords(fullSizes.upload), sizeWords(fullSizes.read)) +
			"Both copies get the same bytes, which is colod's best case. *Differing writes* are its worst. Nothing compresses. " +
			"A checkpoint ends each round. The wire share leaves out the upload itself. QEMU does not replicate the second disk.",
	},
	columns: []figure{longestWaitMS, checkpointCount, pausedShare, wireShare, achievedRate},
	goals: func(g goalSetter) {
		for smp := 1; smp <= 2; smp++ {
			for _, load := range []string{writes, differingWrites, uploads, reads} {
				g.atMost(rowTitle(load, smp), longestWaitMS, 100)
			}
			g.atMost(rowTitle(writes, smp), wireShare, .15)
		}
		g.wantNoWorse(g.findWorstCase(longestWaitMS), longestWaitMS)
		g.wantGain(differingWrites, pausedShare.name, pausedShare, typical, 27, 12)
	},
}

var recoveryTable = &table{
	name: "recovery", title: "From a loss until protected",
	how: []string{
		"The primary's QEMU of an idle VM is killed, or its host is lost and returns. The *longest wait* includes the first copy to the new secondary. " +
			"QEMU cannot protect a VM again, so its line is the first protection.",
	},
	columns: []figure{takeoverWaitMS, longestWaitMS, unprotectedS, residentMiB},
	goals: func(g goalSetter) {
		small := lossTitle(smallMemory, 0, lab.KillVM)
		for smp := 1; smp <= 2; smp++ {
			large := rowTitle(lossTitle(fullSizes.largeMemory, 0, lab.KillVM), smp)
			g.ratioAtMost(large+": longest wait, of that with "+small, large, longestWaitMS, rowTitle(small, smp), current, 2)
			g.atMost(large, residentMiB, 1024)
			g.wantNoWorse(rowTitle(small, smp), takeoverWaitMS)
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
		g.wantGain(idleTitle, "least pause", pauseMS, least, 12, 6)
	},
}

var answersTable = &table{
	name: "answers", title: "What an answer costs",
	how: []string{
		"One client asks for 16 bytes over HTTP every 5 ms. They are *equal* in both copies, or *differing*. Eight clients of *redis* count their own keys without a rest, or share *one counter*. " +
			"*TLS* opens a connection per request. CPU is per answer, and includes idle work. *Round trips* between the hosts add to the response time on a real network.",
	},
	columns: []figure{answerMS, primaryMicros, checkpointsPer100, pausedShare, roundTrips},
	goals: func(g goalSetter) {
		title := rowTitle(redisTitle, 1)
		if v, planned := g.value(title, current, primaryMicros, typical); planned {
			g.add(title+": "+primaryMicros.name, 120, v, primaryMicros.unit)
		}
		for _, title := range []string{rowTitle(differingTitle, 1), rowTitle(fourDisksTitle, 1)} {
			if v, planned := g.value(title, current, roundTrips, typical); planned {
				if v < 1 { // impossible, so the machine was too busy for the estimate
					v = math.NaN()
				}
				g.add(title+": rounded", 2, math.Round(v), roundTrips.name) // a whole number, estimated from times
			}
		}
		g.wantGain(counterTitle, pausedShare.name, pausedShare, typical, 40, 16)
	},
}

var largeTable = &table{
	name: "large-checkpoint", title: "Large checkpoints",
	how: []string{
		"A quiet VM writes memory that differs, at full speed. With `max_pause`, `dirty_limit` and `idle_interval` off, one checkpoint carries it all. " +
			"The *sudden* load has the defaults, and shows its longest pause.",
	},
	columns: []figure{pauseMS, heldMS, longestWaitMS},
	goals: func(g goalSetter) {
		g.wantGain(mediumTitle, "least pause", pauseMS, least, 233, 30)
		g.wantGain(hugeTitle, "least pause", pauseMS, least, 1923, 280)
		g.wantGain(suddenTitle, "median longest wait", longestWaitMS, typical, 250, 250)
	},
}

var syncedTable = &table{
	name: "synced-writes", title: "Disk writes during checkpoints",
	how:     []string{"The VM writes 20 MiB/s of memory that differs. A client times synced disk writes over HTTP."},
	columns: []figure{medianWriteMS, longestWriteMS, writeRate},
}
