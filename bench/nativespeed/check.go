package nativespeed

import (
	"fmt"
	"math"
	"slices"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/bench/vmlab"
	"colod/coordinator/api"
	"colod/coordinator/driver/cadence/pace"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/guest"
	"colod/deploy/lab/workload/pattern"
)

// This file compares the model's pauses with those of a real protected VM. The model computes each
// pause from the pages that a program has changed (model.go and cost.go).

// writeRate, in bytes per second, is slow enough for an emulated VM to keep it.
const writeRate = 20 * mib

// pacedWriter fills new memory at writeRate with bytes that do not compress, as the lab's VM
// does.
type pacedWriter struct{ clock time.Duration }

func (w *pacedWriter) runUntil(until time.Duration) time.Duration {
	w.clock = max(w.clock, until)
	return w.clock
}

func (w *pacedWriter) copyPages(m *memory, onlySamples bool) {
	var page [pageSize]byte
	for n := range uint64(w.clock.Seconds() * writeRate / pageSize) {
		id := pageID{1, n}
		if i, known := m.index[id]; known {
			m.frames[i].seen = m.scans
		} else if !onlySamples || id.isSample() {
			pattern.Fill(page[:], 1, n*pageSize)
			m.store(id, page[:])
		}
	}
}

// checkModel gives a real protected VM and a modelled one the same load, whose speed does not
// depend on the emulator. The real VM sends whole pages, because the relay's digests would find
// that the secondary has the same pages, and the model has no digests.
func (r *runner) checkModel(t *rig.TB) {
	t.Must(vmlab.Sweep(t.Context(), r.Log))
	l, err := vmlab.Up(t, lab.Options{Program: vmlab.Program(t), Defaults: true, Memory: "512M", Differences: "0M", Timeout: 3 * time.Second})
	t.Must(err)
	length := r.EachOr(8*time.Second, time.Second)
	length = min(length, 15*time.Second) // more does not fit into the VM
	for i, gbit := range links {
		title := fmt.Sprintf("A VM that writes %d MiB/s, %.0f Gbit/s", writeRate/mib, gbit)
		undo, err := l.SlowWire(t.Context(), fmt.Sprintf("%.0fgbit", gbit))
		t.Must(err)
		records, took := recordWrite(t, l, client.File{Place: guest.InMemory, Number: uint64(i + 1)}, length)
		undo()
		var pauses, misses []float64
		var paused, bytes float64
		for _, c := range records {
			changed := max(int(c.Bytes)-idleBytes, 0)
			st := state{pages: changed / pageSize, bytes: changed}
			predicted, _ := st.computePause(gbit)
			if c.AheadMS > 0 {
				predicted -= st.computeAhead(predicted)
			}
			pauses, misses = append(pauses, c.StopMS), append(misses, 100*(milliseconds(predicted)/c.StopMS-1))
			paused, bytes = paused+c.StopMS, bytes+float64(changed)
		}
		r.addPauses(title, measured, pauses, 100*paused/milliseconds(took), bytes)

		p := &pair{gbit: gbit, controller: ownController{pace.New(r.defaults)}, stream: &stream{}, most: math.MaxInt}
		protect(&pacedWriter{}, length, p)
		r.addPauses(title, modelled, listMilliseconds(p.pauses), p.computePausedShare(), float64(p.bytes))
		r.add(title, modelled, pauseError, report.Median(misses))
	}
}

// recordWrite returns the checkpoints during which the VM wrote a file, and how long that took.
func recordWrite(t *rig.TB, l *lab.Lab, f client.File, length time.Duration) (records []api.CheckpointRecord, took time.Duration) {
	t.Must(l.AwaitState(t.Context(), "protected"))
	for range 3 { // the controller forgets the last load
		t.Must(l.Checkpoint(t.Context()))
	}
	before, err := l.Status(t.Context())
	t.Must(err)
	began := time.Now()
	t.Must(l.Files().Write(t.Context(), f, int64(length.Seconds()*writeRate), writeRate))
	took = time.Since(began)
	after, err := l.Status(t.Context())
	t.Must(err)
	if after.Generation != before.Generation || !after.Protected() {
		t.Fatalf("the protection was interrupted: %s, %s%s", after.State, after.Reason, l.Logs(15))
	}
	t.Must(api.NewClient(l.Socket(after.Speaker)).Checkpoints(t.Context(), after.Pair, "", func(c api.CheckpointRecord) error {
		records = append(records, c)
		return nil
	}))
	records = slices.DeleteFunc(records, func(c api.CheckpointRecord) bool { return c.Time.Before(began) || c.Time.After(began.Add(took)) })
	if len(records) == 0 {
		t.Fatalf("the guest wrote for %s without a checkpoint", took)
	}
	t.Must(l.Files().Remove(t.Context(), f))
	return records, took
}
