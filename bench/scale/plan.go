package scale

import (
	"slices"

	"colod/deploy/lab"
)

// This file plans the first tables of bench/REPORT.md. A session is one boot of a VM under one
// system, and a row is a measurement in it (scale.go). The system current is this colod, and base
// is an earlier release. qemu and careful are QEMU's own COLO at two checkpoint intervals, and
// native is unprotected.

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
	requests            int // of a row that counts requests or checkpoints
}

var (
	fullSizes  = sizes{200 * mib, 100 * mib, 400 * mib, 8 * gib, gib, 10 * gib, 100}
	quickSizes = sizes{20 * mib, 10 * mib, 40 * mib, gib, 64 * mib, 256 * mib, 10}
)

// largeDisk is the thin disk that each VM has. Some costs grow with a disk's size, even if it is
// empty.
const largeDisk = 64 * gib

// writtenSet is the part of that disk that gets synced writes.
const writtenSet = gib

func makeDisks(n int, size int64) []lab.Disk {
	return slices.Repeat([]lab.Disk{{Size: sizeText(size), Kind: "replicated", Unformatted: true}}, n)
}

// usualRounds is the least that a ratio needs.
const usualRounds = 3

// plan lists all sessions: first those of the report, the most important first, and then the extra
// ones.
func plan(quick bool) (all []session) {
	z := fullSizes
	if quick {
		z = quickSizes
	}
	planned, extra := map[line]bool{}, false
	add := func(s session, smp, rounds int, systems ...system) {
		rows := s.rows
		for _, s.system = range systems {
			s.rounds, s.lab.SMP, s.extra, s.rows = rounds, smp, extra, nil
			for _, r := range rows {
				if l := (line{r.table, s.title(r), s.system}); !planned[l] {
					planned[l], s.rows = true, append(s.rows, r)
				}
			}
			if len(s.rows) > 0 {
				all = append(all, s)
			}
		}
	}
	vm := func(memory int64, rows ...row) session {
		return session{lab: lab.Options{Memory: sizeText(memory), MoreDisks: makeDisks(1, largeDisk)}, rows: rows}
	}
	first := func(s session, n int) session {
		s.rows = s.rows[:n]
		return s
	}
	loads, disk := vm(gib, loadRows(z)...), vm(smallMemory, diskRows()...)
	loads.prepare, disk.prepare = addDiskFiles(z.read), fillDisk(z.diskData)
	equalLoads := loads // for an unprotected VM, which has no second copy to differ from
	equalLoads.rows = slices.DeleteFunc(slices.Clone(loads.rows), func(r row) bool { return r.title == differingWrites })
	plain := vm(smallMemory, answerRows(z)...)
	answers := vm(smallMemory, slices.Concat(plain.rows, redisRows(z), tlsRows(z), []row{idleRow(z)})...)
	fourDisks := vm(smallMemory, plain.rows[1])
	fourDisks.rows[0].name, fourDisks.rows[0].title, fourDisks.lab.MoreDisks = "differing-4-disks", fourDisksTitle, makeDisks(4, largeDisk)
	single, sudden, synced := vm(gib, singleRows(z)...), vm(gib, suddenRow()), vm(gib, syncedRow(z))
	small := vm(smallMemory, lossRow(smallMemory, 0, lab.KillQEMU), lossRow(smallMemory, 0, lab.KillHost))
	large := vm(z.largeMemory, lossRow(z.largeMemory, 0, lab.KillQEMU))
	addPeerLoss := func(memory, used int64, fault string, rounds int) {
		s := vm(memory, peerLossRow(memory, used, fault))
		s.used = used
		add(s, 1, rounds, qemu)
	}
	used := vm(2*gib, lossRow(2*gib, z.usedMemory, lab.KillQEMU))

	add(loads, 1, usualRounds, current, careful, qemu)
	add(equalLoads, 1, usualRounds, native)
	add(first(loads, 1), 2, usualRounds, current)
	add(small, 1, usualRounds, current)
	add(large, 1, usualRounds, current)
	add(disk, 1, usualRounds, current)
	add(used, 1, 1, current)
	addPeerLoss(smallMemory, 0, lab.KillQEMU, usualRounds)
	addPeerLoss(smallMemory, 0, lab.KillHost, usualRounds)
	addPeerLoss(z.largeMemory, 0, lab.KillQEMU, 1)
	addPeerLoss(2*gib, z.usedMemory, lab.KillQEMU, 1)
	add(answers, 1, usualRounds, current)
	add(fourDisks, 1, usualRounds, current)
	add(plain, 1, usualRounds, native, careful)
	add(vm(smallMemory, append(answerRows(z), idleRow(z))...), 1, usualRounds, qemu)
	addLarge := func(s system) {
		add(single, 1, usualRounds, s)
		add(sudden, 1, 5, s) // its wait depends on when the sampler looks
		add(synced, 1, usualRounds, s)
	}
	addLarge(current)

	extra = true
	addLarge(base)
	add(fourDisks, 1, usualRounds, base)
	add(used, 1, 1, base)
	for smp := 1; smp <= 2; smp++ {
		add(answers, smp, usualRounds, current, base) // first, so that both releases have the idle line in this boot
		for _, s := range []session{loads, vm(smallMemory, idleRow(z))} {
			add(s, smp, usualRounds, current, base, qemu)
		}
		for _, s := range []session{small, large, disk} {
			add(s, smp, usualRounds, current, base)
		}
	}
	return all
}
