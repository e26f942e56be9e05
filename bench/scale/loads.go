package scale

import (
	"slices"
	"time"

	"colod/bench/rig"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/guest"
)

// This file measures how long clients wait while the VM changes much memory, by writing, receiving
// or reading files. A row is one measurement (scale.go), and a subject is the VM under test
// (subject.go). The wire is the network between the hosts.

const (
	loadRate  = 20 * mib // per second
	loadLimit = time.Minute
)

// The titles of the loads.
const (
	writes          = "writes"
	differingWrites = "differing writes"
	uploads         = "upload"
	reads           = "reads"
)

func loadRows(z sizes) []row {
	return []row{
		{"write", loadsTable, writes, loadLimit, func(t *rig.TB, s *subject, add addFunc) {
			f := s.newFile(guest.InMemory)
			s.measureLoad(t, add, z.write, 0, func() error { return s.lab.Files().Write(t.Context(), f, z.write, loadRate) })
			t.Must(s.lab.Files().Remove(t.Context(), f))
		}},
		{"write-differing", loadsTable, differingWrites, loadLimit, func(t *rig.TB, s *subject, add addFunc) {
			f := s.newFile(guest.InMemory)
			s.measureLoad(t, add, z.write, 0, func() error { return s.lab.Files().WriteDiffering(t.Context(), f, z.write, loadRate) })
			t.Must(s.lab.Files().Remove(t.Context(), f))
		}},
		uploadRow(z.upload),
		{"read", loadsTable, reads, loadLimit, func(t *rig.TB, s *subject, add addFunc) {
			// Each round has a file of its own. The secondary may still have the bytes of an
			// earlier one.
			f := lab.DiskFile
			f.Number += s.filesRead
			s.filesRead++
			s.measureLoad(t, add, z.read, 0, func() error { return s.lab.Files().Read(t.Context(), f, z.read, 0) })
			t.Must(s.lab.Files().Remove(t.Context(), f))
		}},
	}
}

func uploadRow(size int64) row {
	return row{"upload", loadsTable, uploads, loadLimit, func(t *rig.TB, s *subject, add addFunc) {
		f := s.newFile(guest.InMemory)
		// The secondary gets a copy of all input. That is no state, and every system sends it.
		s.measureLoad(t, add, size, size, func() error { return s.lab.Files().Upload(t.Context(), f, size, loadRate) })
		t.Must(s.lab.Files().Remove(t.Context(), f))
	}}
}

// addDiskFiles gives a lab a disk with one file for each round.
func addDiskFiles(size int64) func(*rig.TB, *session, string) {
	return func(_ *rig.TB, s *session, _ string) {
		if !slices.ContainsFunc(s.rows, func(r row) bool { return r.title == reads }) {
			return
		}
		s.lab.Disk, s.lab.DiskFile, s.lab.DiskFiles = sizeText(2*size*int64(s.rounds)), sizeText(size), s.rounds
	}
}

// newFile names a file whose bytes the VM has never had.
func (s *subject) newFile(place string) client.File {
	s.files++
	return client.File{Place: place, Number: s.files}
}

// measureLoad watches a load that changes so many bytes of memory, and receives so many from
// clients.
func (s *subject) measureLoad(t *rig.TB, add addFunc, changed, received int64, load func() error) {
	w := s.openWindow(t)
	p, wire, began := rig.StartProbe(t, s.lab), s.wireBytes(t), time.Now()
	t.Must(load())
	// The clock runs until all changed memory has crossed the wire, however long a system defers
	// that work.
	w.checkpoint()
	took, exchanges := time.Since(began), p.Stop(t)
	sent := float64(s.wireBytes(t)-wire) - float64(received)
	add(longestWaitMS, rig.LongestWait(exchanges))
	if s.system.isColod() {
		paused, sent := s.pausedDuring(t, rig.FindLongest(exchanges))
		add(pausedInWaitMS, paused)
		add(sentInWaitMiB, sent)
	}
	if pauses := w.close(); s.system != native {
		add(checkpointCount, float64(len(pauses)))
		add(longestPauseMS, slices.Max(pauses))
		add(pausedShare, computeShare(pauses, took))
		add(wireShare, sent/float64(changed))
	}
	add(achievedRate, float64(changed)/mib/took.Seconds())
}
