package scale

import (
	"fmt"

	"colod/internal/lab"
)

// table is a section of the report.
type table struct {
	name, title string
	how         []string
	goals       func(goalSetter)
}

// tables are in the order of the report.
var tables = []*table{loadsTable, ratesTable, recoveryTable, disksTable, pausesTable, answersTable}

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
	checkpointsPer100 = figure{"checkpoints per 100", ""}
)

// preface is what all tables have in common.
func preface(p programs, accel string) []string {
	guests := "There is no KVM, so the guests are emulated, which makes them slow and their waits longer. "
	if accel == "kvm" {
		guests = "The guests run with KVM. "
	}
	return []string{
		fmt.Sprintf("*colod* is %s, and *%s* an earlier release. Both run with the shipped defaults: lockstep, hold, heartbeats, TLS between the hosts, and etcd. ", p.version, p.baseName) +
			"*QEMU* is QEMU's own COLO with colo-compare and its own TCP channel, without encryption. All VMs have the same scheduling policy. The wire between the hosts carries 1 Gbit/s.",
		"A *wait* is what a client sees that asks an echo service every 10 ms. A *pause* is how long a checkpoint stops the guest. " +
			"A wanted figure has to hold in the worst round, a wanted ratio for the medians.",
		"Both hosts, etcd and the client share one machine, and compete for its processors. " + guests +
			"The guest has no RDRAND and sends no neighbor probes. Times will differ on your hosts. Throughput is left out, because it needs two real hosts.",
	}
}

var loadsTable = &table{
	name: "loads", title: "A guest that changes much memory",
	how: []string{
		fmt.Sprintf("A guest of 1 GiB *writes* %s of new memory at 20 MiB/s, keeps an *upload* of %s at 20 MiB/s, or *reads* a file of %s from its disk at full speed. ",
			sizeWords(fullSizes.write), sizeWords(fullSizes.upload), sizeWords(fullSizes.read)) +
			"The bytes do not compress, and both copies get the same ones. A requested checkpoint ends each round. The *rate* shows how much the guest is slowed. " +
			"The two columns after the longest wait show what bounds it. The wire needs 9 ms for each MiB.",
		"The kernel counts the bytes on the wire, in both directions. The upload itself, which every system mirrors to the secondary, is subtracted. QEMU's disk is not replicated.",
	},
	goals: func(g goalSetter) {
		for _, goal := range []struct {
			f    figure
			want float64
		}{{longestWaitMS, 100}, {wireShare, .15}} {
			for smp := 1; smp <= 2; smp++ {
				for _, load := range []string{writes, uploads, reads} {
					g.atMost(rowTitle(load, smp), goal.f, goal.want)
				}
			}
		}
	},
}

var ratesTable = &table{
	name: "rates", title: "The pause by the rate of new memory",
	how: []string{"The same guest writes new memory for 5 s, on a wire of 1 or 10 Gbit/s."},
}

var recoveryTable = &table{
	name: "recovery", title: "From a loss until protected",
	how: []string{
		"The primary VM of an idle guest is killed. The *longest wait* includes the takeover and the first copy to the new secondary. The *secondary's memory* is the resident size of its QEMU. " +
			"A lost host is noticed by heartbeats, and returns right after the takeover. QEMU cannot protect a guest again, so its line is the first protection, without a loss.",
	},
	goals: func(g goalSetter) {
		small := lossTitle(smallMemory, 0, lab.KillVM)
		for smp := 1; smp <= 2; smp++ {
			large := rowTitle(lossTitle(fullSizes.largeMemory, 0, lab.KillVM), smp)
			g.ratioAtMost(large+": longest wait, of that with "+small, large, longestWaitMS, rowTitle(small, smp), current, 2)
			g.atMost(large, residentMiB, 1024)
		}
	},
}

var disksTable = &table{
	name: "disks", title: "Protecting a large disk again",
	how: []string{
		fmt.Sprintf("The guest's disk holds %s of data. It writes %s, and then the roles change. ", sizeWords(fullSizes.diskData), sizeWords(diskChange)) +
			"*Data read* is what the kernel counts for the host that reads more, until the guest is protected. Both images are dropped from the page cache first. " +
			"A comparison that follows in the background is not counted. QEMU has no line, because it leaves this copy to its operator.",
	},
	goals: func(g goalSetter) {
		for smp := 1; smp <= 2; smp++ {
			for _, event := range []string{afterSwitchover, afterTakeover} {
				g.atMost(rowTitle(event, smp), readMiB, diskChange/mib+256)
			}
		}
	},
}

var pausesTable = &table{
	name: "pauses", title: "Pauses of an idle guest, redis and PostgreSQL",
	how: []string{
		"A checkpoint is requested every 50 ms of the idle guest, and every 250 ms of a busy one, as answers that differ would do. *Left alone*, the system chooses for 6 s, and one is requested at the end. " +
			"The range is that of the single pauses. Inside the guest, redis sets 100,000 keys in random order, and pgbench runs four clients. " +
			"A fixed stall of about 40 ms in QEMU's TCP channel is part of each of its pauses.",
	},
	goals: func(g goalSetter) {
		for smp := 1; smp <= 2; smp++ {
			for _, work := range []string{idleTitle, "redis", "PostgreSQL"} {
				title := rowTitle(work, smp)
				g.ratioAtMost(title+": pause, of "+g.programs.baseName, title, pauseMS, title, base, 1)
			}
		}
	},
}

var answersTable = &table{
	name: "answers", title: "What an answer costs",
	how: []string{
		"One client asks for 16 bytes over HTTP every 5 ms. They are *equal* in both copies, or *differing*. *Round trips* between the hosts add to the response time on a real network. " +
			"They are counted by delaying the wire by 2 and by 12 ms. The daemons' CPU includes their idle work. *TLS* is one request per new connection to a Go server. Other TLS libraries differ.",
	},
}
