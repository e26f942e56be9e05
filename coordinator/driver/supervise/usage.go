package supervise

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"colod/coordinator/host/platform"
	"colod/internal/sys/procstat"
	"colod/qmp/disk/diskflow"
)

// This file measures what a QEMU gets of its host: how long its threads run or wait for a
// processor, and how long its disk requests take. From that usage, strain.go decides whether this
// host slows the VM. A look is one such measurement, and they are strainLook apart.

// usageMeter turns the counters of the kernel and of QEMU into a [usage].
type usageMeter struct {
	at            time.Time
	threads       map[string]threadTimes // by their directories in /proc
	reads, writes diskWork
}

type threadTimes struct {
	ran, queued uint64
	asleep      time.Duration // how long ran has been the same
	isBlocked   bool          // the thread has spent that time in the kernel's wait for a disk
}

// readProcess returns what QEMU's threads have used since the last call. A thread counts from its
// second look on. A thread that cannot be read has ended.
func (m *usageMeter) readProcess(pid int) (u usage) {
	u.span, m.at = time.Since(m.at), time.Now()
	if pid == os.Getpid() { // there is no separate QEMU process to measure
		return u
	}
	before := m.threads
	dirs, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid)) // the pattern is valid
	m.threads = make(map[string]threadTimes, len(dirs))
	for _, dir := range dirs {
		ran, err := procstat.Ran(dir)
		queued, _ := procstat.Waited(dir) // from the same file
		if err != nil {
			continue
		}
		now := threadTimes{ran: ran, queued: queued}
		was, isKnown := before[dir]
		if isKnown {
			u.ran += time.Duration(ran - was.ran)
			u.queued = max(u.queued, time.Duration(queued-min(was.queued, queued)))
		}
		if isKnown && ran == was.ran {
			now.asleep = was.asleep + min(u.span, 2*strainLook) // a pause of colod does not count
			// A thread has to run to begin a wait, so the state of an idle thread is read only once.
			if was.asleep == 0 || was.isBlocked {
				stat, _ := procstat.Dir(dir)
				now.isBlocked = stat.State == 'D'
			}
		}
		if m.threads[dir] = now; now.isBlocked {
			u.blocked = max(u.blocked, now.asleep)
		}
	}
	stat, _ := procstat.Process(pid)
	u.isStopped = stat.Stopped()
	return u
}

// readDisks returns the disk requests that QEMU has completed since its last answer. It returns no
// work if QEMU does not answer; the next answer then includes that work.
func (m *usageMeter) readDisks(ctx context.Context, qemu platform.Monitored) diskWork {
	var devices []struct {
		Stats struct {
			ReadTime  time.Duration `json:"rd_total_time_ns"`
			WriteTime time.Duration `json:"wr_total_time_ns"`
			FlushTime time.Duration `json:"flush_total_time_ns"`
			Reads     uint64        `json:"rd_operations"`
			Writes    uint64        `json:"wr_operations"`
			Flushes   uint64        `json:"flush_operations"`
			Read      uint64        `json:"rd_bytes"`
			Written   uint64        `json:"wr_bytes"`
		} `json:"stats"`
	}
	ctx, cancel := context.WithTimeout(ctx, platform.AskTimeout)
	defer cancel()
	if q := qemu.Monitor(); q == nil || q.Run(ctx, "query-blockstats", nil, &devices) != nil {
		return diskWork{}
	}
	var reads, writes diskWork
	for _, d := range devices {
		s := &d.Stats
		reads = reads.add(diskWork{s.ReadTime, s.Reads, s.Read})
		writes = writes.add(diskWork{s.WriteTime + s.FlushTime, s.Writes + s.Flushes, s.Written})
	}
	work, read := writes.subtract(m.writes), reads.subtract(m.reads)
	// Reads count only if they were slow themselves. Otherwise many quick reads would raise the
	// time that the disk is allowed, and hide a slow write.
	if m.reads, m.writes = reads, writes; read.took > diskflow.Allow(read.requests, read.bytes) {
		work = work.add(read)
	}
	return work
}

func (w diskWork) add(o diskWork) diskWork {
	return diskWork{w.took + o.took, w.requests + o.requests, w.bytes + o.bytes}
}

// subtract returns the work since o, or no work if the counters have shrunk because a device is
// gone.
func (w diskWork) subtract(o diskWork) diskWork {
	if w.requests < o.requests || w.bytes < o.bytes {
		return diskWork{}
	}
	return diskWork{w.took - o.took, w.requests - o.requests, w.bytes - o.bytes}
}
