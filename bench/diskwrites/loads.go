package diskwrites

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/pattern"
)

// This file measures the loads of the benchmark disk-writes. A system is what runs the VM, such as
// colod or QEMU's own COLO (diskwrites.go). A subject is a booted VM of one system (subject.go).

// The written disk: the working set, and then an area for each bulk write.
const (
	mib, gib   = 1 << 20, 1 << 30
	diskSize   = 64 * gib
	workingSet = 4 * gib
	directArea = workingSet
	cachedArea = directArea + gib
)

// cluster is the unit in which qcow2 allocates, and in which a secondary copies what is
// overwritten.
const cluster = 64 << 10

// atOnce is the number of writers of a busy database.
const atOnce = 8

// places is the number of blocks of the working set that are written: one in each MiB.
func (r *runner) places() int64 { return r.choose(workingSet/mib, 256) }

// makeTemplate makes a sparse image that has data around each place. A database overwrites data,
// and a write into a hole would also pay for its allocation.
func (r *runner) makeTemplate(t *rig.TB) string {
	f, err := os.Create(filepath.Join(t.TempDir(), "template.raw"))
	t.Must(err)
	defer f.Close()
	t.Must(f.Truncate(diskSize))
	data := make([]byte, cluster)
	for off := int64(0); off < workingSet; off += workingSet / r.places() {
		pattern.Fill(data, 2, uint64(off))
		_, err := f.WriteAt(data, off)
		t.Must(err)
	}
	t.Must(f.Sync()) // else it is written out during a measurement
	return f.Name()
}

// writer runs the loads on the disk of one subject.
type writer struct {
	*runner
	*subject
	t      *rig.TB
	blocks client.Blocks
	next   int64 // number of the next scattered write
}

func (r *runner) measureWrites(t *rig.TB, system string) {
	s := r.boot(t, system, r.template, fmt.Sprintf("%dG", diskSize/gib))
	w := &writer{runner: r, subject: s, t: t, blocks: client.Blocks{Dial: s.lab.DialVM, Disk: "vda", Set: workingSet, Places: r.places()}}
	repeat := func(load string, measure func()) {
		for range r.RoundsOr(3, 1) {
			if r.has(load) {
				s.checkpoint(t) // so that nothing earlier counts
				measure()
			}
		}
	}
	if r.has(scattered) {
		w.measureOneByOne(coldTitle, r.choose(1000, 100))
	}
	repeat(scattered, func() { w.measureOneByOne(warmTitle, r.choose(400, 50)) })
	repeat(scattered, w.measureAtOnce)
	size := r.choose(gib, 32*mib)
	repeat(bulkDirect, func() { w.measureBulk(directTitle, directArea, size, false) })
	repeat(bulkCached, func() { w.measureBulk(cachedTitle, cachedArea, size, true) })
	if s.status != nil { // last, because a VM that has taken over has another block graph
		repeat(reprotect, w.measureReprotection)
	}
}

func (w *writer) record(title string, f figure, value float64) {
	w.add(title, w.system, f, value)
}

func (w *writer) scatter(count int64, jobs int) time.Duration {
	first := w.next
	w.next += count
	return runStep(w.t, func(ctx context.Context) error { return w.blocks.Scatter(ctx, first, count, jobs) })
}

// measureOneByOne has no client beside the writes, whose requests would count in the processor
// time.
func (w *writer) measureOneByOne(title string, count int64) {
	processes := w.listProcesses(w.t)
	syncs, err := countSyncs(fileSystem, processes)
	if err != nil {
		w.Log("syncs are not counted: %v", err)
	}
	defer syncs.close()
	before := readThreads(processes)
	took := w.scatter(count, 1)
	use := compareThreads(before, readThreads(processes))
	synced, readErr := syncs.read()
	w.t.Must(readErr)
	w.checkpoint(w.t)
	n := float64(count)
	w.record(title, latency, milliseconds(took)/n)
	if err == nil {
		w.record(title, syncsPerWrite, float64(synced)/n)
	}
	w.record(title, busiestThread, float64(use.most.Microseconds())/n)
	w.record(title, allThreads, float64(use.all.Microseconds())/n)
	w.Log("  the busiest is %s", use.busiest)
}

func (w *writer) measureAtOnce() {
	count, p := w.choose(1000, 100), rig.StartProbe(w.t, w.lab)
	took := w.scatter(count, atOnce)
	var waits []float64
	for _, e := range p.Stop(w.t) {
		waits = append(waits, milliseconds(e.Answered.Sub(e.Sent)))
	}
	took += w.checkpoint(w.t)
	w.record(atOnceTitle, writeRate, float64(count)/took.Seconds())
	w.record(atOnceTitle, medianWait, report.Median(waits))
	w.record(atOnceTitle, p99Wait, report.Percentile(waits, 99))
}

// measureBulk ends with a checkpoint, which does the work that a system has deferred. Both the rate
// and the client's wait include that checkpoint.
func (w *writer) measureBulk(title string, off, size int64, cached bool) {
	p := rig.StartProbe(w.t, w.lab)
	took := runStep(w.t, func(ctx context.Context) error { return w.blocks.Write(ctx, off, size, cached) })
	took += w.checkpoint(w.t)
	w.record(title, byteRate, float64(size)/mib/took.Seconds())
	w.record(title, longestWait, rig.LongestWait(p.Stop(w.t)))
}

// measureReprotection kills the primary's QEMU under writes that go on until the VM is protected
// again. No write may be lost.
func (w *writer) measureReprotection() {
	const batch = 128
	w.scatter(w.choose(4*batch, batch), atOnce)
	ctx, cancel := context.WithTimeout(w.t.Context(), 2*stepLimit)
	var writing sync.WaitGroup
	defer writing.Wait()
	defer cancel()
	enough, stop := context.WithCancel(ctx)
	defer stop()
	var failure error
	writing.Go(func() {
		for ; enough.Err() == nil && failure == nil; w.next += batch {
			failure = w.blocks.Scatter(ctx, w.next, batch, atOnce)
		}
	})
	time.Sleep(200 * time.Millisecond)
	began := time.Now()
	_, err := w.lab.Fault(ctx, lab.KillQEMU, w.status.Speaker)
	w.t.Must(err)
	w.awaitProtected(w.t, w.status.Generation)
	took := time.Since(began)
	stop()
	writing.Wait()
	w.t.Must(failure)
	first := max(w.next-w.blocks.Places, 0)
	w.t.Must(w.blocks.Check(ctx, first, w.next-first))
	w.record(reprotectTitle, untilProtected, took.Seconds())
	if d := w.status.Disks; d != nil && d.Copied != nil {
		w.record(reprotectTitle, resyncRead, float64(d.Copied.Read)/mib)
	}
}

// idleDisks are the disks of the idle VMs. The first is the reference of the others.
var idleDisks = []struct {
	name  string
	sizes []string
}{
	{"64 MiB", []string{"64M"}},
	{"64 GiB", []string{"64G"}},
	{"2 TiB", []string{"2048G"}},
	{"four disks of 100 GiB", []string{"100G", "100G", "100G", "100G"}},
}

// measurePauses boots a VM for each round, because two boots differ by more than most sizes do.
func (r *runner) measurePauses(ctx context.Context, system string) {
	for range r.RoundsOr(3, 1) {
		var reference float64
		for i, disks := range idleDisks[:r.choose(int64(len(idleDisks)), 2)] {
			r.runLab(ctx, system, disks.name, func(t *rig.TB) {
				least := r.boot(t, system, "", disks.sizes...).measureLeastPause(t, r.choose(36, 5))
				r.add(idleTitle, system, leastPause(disks.name), least)
				if i == 0 {
					reference = least
				} else if reference > 0 {
					r.add(idleTitle, system, pauseGrowth(disks.name), least/reference)
				}
			})
		}
	}
}
