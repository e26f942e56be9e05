package scale

import (
	"slices"
	"time"

	"colod/internal/lab"
)

const (
	mib = 1 << 20
	gib = 1 << 30
)

// sizes are the amounts of a run.
type sizes struct {
	write, upload, read int64 // bytes
	largeMemory         int64
	usedMemory          int64
	diskData            int64
	each                time.Duration // of a row that is not bounded by an amount
	requests            int           // of a row that counts requests or checkpoints
}

var (
	fullSizes  = sizes{200 * mib, 100 * mib, 400 * mib, 8 * gib, gib, 10 * gib, 10 * time.Second, 100}
	quickSizes = sizes{20 * mib, 10 * mib, 40 * mib, gib, 64 * mib, 256 * mib, time.Second, 10}
)

// rounds says how many rounds each system gets.
type rounds map[system]int

// plan lists all sessions, the most important first: a run that reaches its time limit loses the last ones.
func plan(quick bool) (all []session) {
	z := fullSizes
	if quick {
		z = quickSizes
	}
	add := func(s session, smp int, n rounds) {
		for _, s.system = range systems {
			if s.rounds, s.lab.SMP = n[s.system], smp; s.rounds > 0 {
				all = append(all, s)
			}
		}
	}
	guest := func(memory int64, rows ...row) session {
		return session{lab: lab.Options{Memory: sizeText(memory)}, rows: rows}
	}
	idle, lossSmall := idleRow(z), lossRow(smallMemory, 0, lab.KillVM)
	large := guest(z.largeMemory, lossRow(z.largeMemory, 0, lab.KillVM))
	loads, disk := guest(gib, loadRows(z)...), guest(smallMemory, diskRows()...)
	loads.prepare, disk.prepare = addDiskFiles(z.read), fillDisk(z.diskData)
	redis, postgres := guest(smallMemory, workRows("redis", "redis", z)...), guest(2*smallMemory, workRows("postgresql", "PostgreSQL", z)...)
	redis.lab.Work, postgres.lab.Work = "redis", "pgbench"

	for smp := 1; smp <= 2; smp++ {
		add(loads, smp, rounds{current: 3, base: 2})
		add(guest(smallMemory, idle, lossSmall), smp, rounds{current: 5, base: 3})
		add(large, smp, rounds{current: 3})
	}
	add(disk, 1, rounds{current: 2})
	add(large, 1, rounds{base: 1})
	add(redis, 1, rounds{current: 1, base: 1})
	add(postgres, 1, rounds{current: 1, base: 1})
	add(guest(smallMemory, slices.Concat(answerRows(z), tlsRows(z), []row{lossRow(smallMemory, 0, lab.KillNode)})...), 1, rounds{current: 2})
	add(guest(smallMemory, answerRows(z)...), 1, rounds{native: 2})
	add(loads, 1, rounds{qemu: 1, native: 1})
	add(guest(gib, rateRows(z)...), 1, rounds{current: 1})
	add(disk, 1, rounds{base: 1})
	add(guest(smallMemory, idle), 1, rounds{qemu: 1})
	add(redis, 1, rounds{qemu: 1})
	add(guest(2*gib, lossRow(2*gib, z.usedMemory, lab.KillVM)), 1, rounds{current: 1})
	add(loads, 2, rounds{qemu: 1})
	add(redis, 2, rounds{current: 1, base: 1})
	add(postgres, 2, rounds{current: 1, base: 1})
	add(postgres, 1, rounds{qemu: 1})
	add(guest(z.largeMemory, firstCopyRow(z.largeMemory)), 1, rounds{qemu: 1})

	usual := len(all)
	again := func(s session, smp, turn int) {
		s.rows, s.turn = s.rows[:1], turn
		add(s, smp, rounds{current: 1, base: 1})
	}
	for turn := 1; turn <= 2; turn++ {
		again(guest(smallMemory, idle), 1, turn)
		again(guest(smallMemory, idle), 2, turn)
	}
	again(redis, 1, 1)
	again(postgres, 1, 1)
	add(guest(smallMemory, tlsRows(z)...), 2, rounds{current: 2})
	add(disk, 2, rounds{current: 1})
	add(large, 2, rounds{base: 1})
	for _, s := range []session{guest(smallMemory, idle), redis, postgres} {
		add(s, 2, rounds{qemu: 1})
	}
	for i := range all[usual:] {
		all[usual+i].extra = true
	}
	return all
}
