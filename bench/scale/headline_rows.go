package scale

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"colod/bench/rig"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/guest"
	"colod/internal/util/bounded"
)

// This file defines what the headline benchmark (headline.go) measures. The system current is this
// colod, base is an earlier release, qemu is QEMU's own COLO, and native is unprotected. A session
// is one boot of a VM (scale.go). A window collects the pauses of a stretch of time (subject.go).

// headlineRow is one figure of the headline benchmark. It fails if it is better than is possible,
// by the floors of its row's table (tables.go).
type headlineRow struct {
	name, title string
	figure      figure
	// rows has the measurement for each system that takes part. That of current is also the base's.
	rows map[system]row
}

// headlineBoot is a VM, and the rows that are measured in it, in this order.
type headlineBoot struct {
	session session
	rows    []headlineRow
}

// The disk of the loads begins with the places of the synced writes. The direct writes follow.
const (
	syncedSet  = 64 * mib
	directSize = 128 * mib
)

var (
	wakeUps = figure{"wake-ups", "/s", less}
	// headlineTable has the rows that the report lacks.
	headlineTable = &table{}
)

// listHeadlineBoots gives the losses a VM of their own. A takeover changes a VM's block graph, and
// the loads would leave more memory for colod to copy than QEMU's first copy has.
func listHeadlineBoots() []headlineBoot {
	share := func(r row, systems ...system) map[system]row {
		rows := map[system]row{}
		for _, s := range systems {
			rows[s] = r
		}
		return rows
	}
	forAll := func(r row) map[system]row { return share(r, current, qemu, native) }
	loads := session{
		lab:     lab.Options{Memory: sizeText(512 * mib), FileSystems: []string{"ext4"}},
		prepare: addFilledDisk, warmUp: warmUp,
	}
	losses := session{lab: lab.Options{Memory: sizeText(smallMemory), MoreDisks: makeDisks(1, largeDisk)}, warmUp: warmUp}
	return []headlineBoot{
		{loads, []headlineRow{
			{"wake-ups", "wake-ups of a daemon with one idle VM", wakeUps, share(wakeUpRow(), current)},
			{"equal", "response time if the copies agree", answerMS, forAll(responseRow("equal", equalPath, 300))},
			{"differing", "response time if the copies differ", answerMS, forAll(responseRow(differingTitle, differingPath, 40))},
			{"upload", "time paused during an upload", pausedShare, share(warmUploadRow(), current, qemu)},
			{"direct", "direct writes", achievedRate, forAll(directRow())},
			{"synced", "eight synced writers", writeRate, forAll(writersRow())},
		}},
		{losses, []headlineRow{
			{"protected", "time until protected again after a takeover", unprotectedS,
				map[system]row{current: lossRow(smallMemory, 0, lab.KillQEMU), qemu: firstCopyRow()}},
			{"host-loss", "longest wait of eight busy connections when a host dies", takeoverWaitMS, share(busyLossRow(), current)},
		}},
	}
}

// addFilledDisk gives a lab a thin disk with data where the loads write. A write into a hole would
// also pay for its allocation.
func addFilledDisk(t *rig.TB, s *session, dir string) {
	template := filepath.Join(dir, "template.raw")
	if st, err := os.Stat(template); err != nil || st.Size() != largeDisk {
		t.Must(writeImage(t.Context(), template, syncedSet+directSize))
		t.Must(os.Truncate(template, largeDisk))
	}
	s.lab.MoreDisks = makeDisks(1, largeDisk)
	s.lab.MoreDisks[0].From = template
}

// warmUp lets the emulator translate the VM's code. Then it waits until the daemons have finished
// the work that follows a first copy, such as moving the secondary's cache into huge pages.
func warmUp(t *rig.TB, s *subject) {
	const look, mostLooks, idleShare = 500 * time.Millisecond, 12, 0.15
	newWebClient(t, s.lab, "http", guest.PortHTTP).measureMedian(t, equalPath, 80)
	for range mostLooks {
		_, before := s.readDaemonCPU(t)
		t.Must(bounded.Sleep(t.Context(), look))
		if _, after := s.readDaemonCPU(t); (after - before).Seconds() < idleShare*look.Seconds() {
			return
		}
	}
	t.Logf("  the daemons are still busy after %s", mostLooks*look)
}

// wakeUpRow counts how often the threads of the busier daemon get a processor.
func wakeUpRow() row {
	return row{"wake-ups", headlineTable, "wake-ups", time.Minute, func(t *rig.TB, s *subject, add addFunc) {
		w := s.openWindow(t)
		t.Must(bounded.Sleep(t.Context(), afterwards))
		before, began := s.readDaemons(t), time.Now()
		t.Must(bounded.Sleep(t.Context(), 2*time.Second))
		most := math.Inf(-1)
		for host, after := range s.readDaemons(t) {
			most = max(most, float64(after.Switches)-float64(before[host].Switches))
		}
		add(wakeUps, most/time.Since(began).Seconds())
		w.close()
	}}
}

func responseRow(title, path string, n int) row {
	return row{title, answersTable, title, answerLimit, func(t *rig.TB, s *subject, add addFunc) {
		s.timeAnswers(t, add, path, n)
	}}
}

// warmUploadRow begins with a small upload that does not count.
func warmUploadRow() row {
	r := uploadRow(40 * mib)
	measure := r.measure
	r.measure = func(t *rig.TB, s *subject, add addFunc) {
		uploadRow(8*mib).measure(t, s, func(figure, ...float64) {})
		measure(t, s, add)
	}
	return r
}

func (s *subject) openDisk() client.Blocks {
	return client.Blocks{Dial: s.lab.DialVM, Disk: "vda", Set: syncedSet, Places: 1024}
}

// timeWrites returns the seconds that a load and its closing checkpoint take. No client asks the VM
// meanwhile, because that would lower the rate.
func (s *subject) timeWrites(t *rig.TB, write func() error) float64 {
	w, began := s.openWindow(t), time.Now()
	t.Must(write())
	w.checkpoint()
	took := time.Since(began)
	w.close()
	return took.Seconds()
}

func directRow() row {
	return row{"direct", headlineTable, "direct", loadLimit, func(t *rig.TB, s *subject, add addFunc) {
		write := func(size int64) error { return s.openDisk().Write(t.Context(), syncedSet, size, false) }
		t.Must(write(4 * mib))
		add(achievedRate, directSize/mib/s.timeWrites(t, func() error { return write(directSize) }))
	}}
}

func writersRow() row {
	const writers, first, count = 8, 64, 400
	return row{"synced", headlineTable, "synced", loadLimit, func(t *rig.TB, s *subject, add addFunc) {
		t.Must(s.openDisk().Scatter(t.Context(), 0, first, writers))
		add(writeRate, count/s.timeWrites(t, func() error { return s.openDisk().Scatter(t.Context(), first, count, writers) }))
	}}
}

// firstCopyRow stands in for protecting a VM again, which QEMU cannot do.
func firstCopyRow() row {
	return row{"first-copy", recoveryTable, "first copy", time.Minute, func(_ *rig.TB, s *subject, add addFunc) {
		add(unprotectedS, s.firstCopyTook.Seconds())
	}}
}

// busyLossRow loses the primary's host while eight connections echo small and large messages.
func busyLossRow() row {
	const connections, around = 8, time.Second
	title := lossTitle(smallMemory, 0, lab.KillHost) + ", busy"
	return row{"host-loss", recoveryTable, title, time.Minute, func(t *rig.TB, s *subject, add addFunc) {
		s.isSpent = true
		var probes []*rig.Probe
		for range connections {
			probes = append(probes, rig.StartBusyProbe(t, s.lab))
		}
		w := s.openWindow(t)
		t.Must(bounded.Sleep(t.Context(), around))
		w.close()
		began := time.Now()
		_, err := s.lab.Fault(t.Context(), lab.KillHost, s.awaitProtected(t, 0).Speaker)
		t.Must(err)
		t.Must(bounded.Sleep(t.Context(), around))
		var all []rig.Exchange
		for _, p := range probes {
			all = append(all, p.Stop(t)...)
		}
		add(takeoverWaitMS, rig.LongestWait(slices.DeleteFunc(all, func(e rig.Exchange) bool { return e.Answered.Before(began) })))
	}}
}
