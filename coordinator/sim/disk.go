package sim

// This file simulates the replicated disk of a running VM. The guest, v.g, is the simulated
// operating system. The gate holds the primary's writes back while the primary has resumed, and the
// secondary has not loaded the checkpoint yet (ahead.go).

// blocks is the content of a small disk: the number of the last write to each block, or 0.
type blocks [4]uint64

// overlay returns b with the written blocks of top laid over it.
func (b blocks) overlay(top blocks) blocks {
	for i, x := range top {
		if x != 0 {
			b[i] = x
		}
	}
	return b
}

// disk models QEMU's block replication, for the life of one QEMU. What outlives QEMU is in [image].
// A secondary has two overlays above its image, base. The primary's writes reach base at any time,
// so hidden keeps what they overwrite. The secondary thus reads the disk as it was at the last
// checkpoint, with its own writes on top.
type disk struct {
	base   blocks
	hidden blocks // secondary: what the primary has overwritten since the last checkpoint
	active blocks // secondary: what its guest has written since then
	unsent blocks // primary: writes that wait for the wire or at the gate
	gated  bool   // primary: the gate that holds back its writes is shut
}

func (d *disk) readBlocks() blocks { return d.base.overlay(d.hidden).overlay(d.active) }

// checkDisk fails unless the guest reads what it remembers having written.
func (v *qemu) checkDisk() {
	if got := v.disk.readBlocks(); got != v.g.written {
		v.n.w.fail("disk", "%s: the guest reads %v, and has written %v", v.n.name, got, v.g.written)
	}
}

// writeBlock is a write of the guest. No two writes are equal, so each misplaced one shows.
func (v *qemu) writeBlock(i int) {
	v.checkDisk()
	v.n.w.stats.Writes++
	x := v.n.w.stats.Writes
	v.g.written[i] = x
	if v.peer != nil && !v.primary {
		v.disk.active[i] = x
		return
	}
	v.disk.base[i], v.disk.unsent[i] = x, x
	if v.disk.gated {
		v.n.w.stats.Gated++
	}
	v.sendWrites()
}

// sendWrites passes the primary's writes on, if they can reach the secondary. They take no time,
// which is the worst case for a checkpoint under way.
func (v *qemu) sendWrites() {
	s := v.peer
	if s == nil || v.disk.gated || v.broken || !v.reachesSecondary(s) {
		return
	}
	for i, x := range v.disk.unsent {
		if x != 0 && s.disk.hidden[i] == 0 {
			s.disk.hidden[i] = s.disk.base[i]
		}
	}
	s.disk.base, v.disk.unsent = s.disk.base.overlay(v.disk.unsent), blocks{}
}

func (v *qemu) openGate() {
	v.disk.gated = false
	v.sendWrites()
}

// formatDisk writes every block, so that a hidden overlay never has to keep an unwritten one.
func (v *qemu) formatDisk() {
	for i := range v.g.written {
		v.writeBlock(i)
	}
}
