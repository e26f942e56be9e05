package scale

import (
	"slices"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/guest"
	"colod/internal/util/bounded"
)

// This file measures large checkpoints: their pauses, and what they cost disk writes. The VM writes
// memory that differs between its copies, so all of it must be sent. A row is one measurement, and
// a session is one boot of a VM (scale.go). A window collects the pauses of a stretch of time
// (subject.go).

const (
	mediumTitle = "24 MiB"
	hugeTitle   = "200 MiB"
	suddenTitle = "sudden 48 MiB"
	syncedTitle = "4 KiB"
)

// singleRows need a session of their own, because they change the VM's settings.
func singleRows(z sizes) []row {
	return []row{
		{"single-24", largeTable, mediumTitle, loadLimit, func(t *rig.TB, s *subject, add addFunc) { s.measureSingle(t, add, 24*mib, 3) }},
		{"single-200", largeTable, hugeTitle, loadLimit, func(t *rig.TB, s *subject, add addFunc) { s.measureSingle(t, add, z.write, 1) }},
	}
}

// measureSingle records n checkpoints that each carry size bytes that differ. If a checkpoint has
// split the write, it writes again.
func (s *subject) measureSingle(t *rig.TB, add addFunc, size int64, n int) {
	st := s.awaitProtected(t, 0)
	t.Must(s.lab.Operate(t.Context(), st.Speaker, "set", st.Pair, "checkpoint.max_pause=0s", "checkpoint.dirty_limit=0M", "checkpoint.idle_interval=0s"))
	for n > 0 {
		f, w, began := s.newFile(guest.InMemory), s.openWindow(t), time.Now()
		wire := s.wireBytes(t)
		t.Must(s.lab.Files().WriteDiffering(t.Context(), f, size, 0))
		w.checkpoint()
		w.close()
		for _, c := range s.records(t) {
			if c.Time.After(began) && c.Bytes >= uint64(size) {
				add(pauseMS, c.StopMS)
				add(heldMS, computeHold(c))
				add(wireShare, float64(s.wireBytes(t)-wire)/float64(size))
				n--
			}
		}
		t.Must(s.lab.Files().Remove(t.Context(), f))
	}
}

// suddenRow surprises the controller that schedules checkpoints (package pace): a quiet VM writes
// memory as fast as it can.
func suddenRow() row {
	const size, quiet = 48 * mib, 1500 * time.Millisecond
	return row{"sudden", largeTable, suddenTitle, loadLimit, func(t *rig.TB, s *subject, add addFunc) {
		f, w := s.newFile(guest.InMemory), s.openWindow(t)
		t.Must(bounded.Sleep(t.Context(), quiet))
		p, wire := rig.StartProbe(t, s.lab), s.wireBytes(t)
		t.Must(s.lab.Files().WriteDiffering(t.Context(), f, size, 0))
		t.Must(bounded.Sleep(t.Context(), quiet))
		w.checkpoint()
		add(longestWaitMS, rig.LongestWait(p.Stop(t)))
		add(pauseMS, slices.Max(w.close()))
		add(wireShare, float64(s.wireBytes(t)-wire)/size)
		t.Must(s.lab.Files().Remove(t.Context(), f))
	}}
}

// syncedRow times disk writes that meet the transfers of checkpoints. The client times them,
// because the VM's clock leaves out the pauses.
func syncedRow(z sizes) row {
	const writers, batch = 8, 128
	return row{"synced-write", syncedTable, syncedTitle, loadLimit, func(t *rig.TB, s *subject, add addFunc) {
		disk := client.Blocks{Dial: s.lab.DialVM, Disk: "vda", Set: writtenSet, Places: batch}
		writeBatch := func() { t.Must(disk.Scatter(t.Context(), 0, batch, writers)) }
		writeBatch() // allocates the places
		w := s.openWindow(t)
		single := s.timeUnderLoad(t, z.write/4, func() { t.Must(disk.Scatter(t.Context(), 0, 1, 1)) })
		batches := s.timeUnderLoad(t, z.write/4, writeBatch)
		took := sum(batches) + milliseconds(w.timeCheckpoint())
		w.close()
		add(medianWriteMS, report.Median(single))
		add(longestWriteMS, slices.Max(single))
		add(writeRate, 1000*batch*float64(len(batches))/took)
	}}
}

// timeUnderLoad repeats an operation while the VM writes memory that differs, and returns its times
// in ms.
func (s *subject) timeUnderLoad(t *rig.TB, size int64, operate func()) (all []float64) {
	f, done := s.newFile(guest.InMemory), make(chan error, 1)
	go func() { done <- s.lab.Files().WriteDiffering(t.Context(), f, size, loadRate) }()
	for len(all) == 0 || len(done) == 0 {
		began := time.Now()
		operate()
		all = append(all, milliseconds(time.Since(began)))
	}
	t.Must(<-done)
	t.Must(s.lab.Files().Remove(t.Context(), f))
	return all
}
