package driver

// This file supports a yield. If a takeover fails before any client has seen the new primary's
// output, that host gives the VM back to the former primary's host.
//
// Overlays hold a secondary's own disk writes, and a takeover commits them into the images. The
// ledger is a small file (disk.Ledger) that says what this host knows of its images.

// areOverlaysSaved reports whether a takeover's overlays have reached the disk. If they have not,
// QEMU is likely to die when it commits them. Output then waits for that commit to begin, so that
// the other host can still have the VM back.
func (d *Driver) areOverlaysSaved() bool {
	if !d.disks.Replicates() {
		return true
	}
	g, err := d.disks.Layout().Ledger()
	// Promoted says that the VM has taken over here, and Synced that the overlays were on the disk
	// before their commit began.
	return err == nil && (!g.Promoted || g.Synced)
}

// takeYield withdraws the ledger's note that the VM has continued on another host, once that host
// has given the VM back. It is called on the loop. The job runs on the disk's worker, and so after
// the job that wrote the note.
func (d *Driver) takeYield() {
	generation := d.loop.machine.Record().Generation
	if !d.history.TakesYield() || d.history.yielded == generation {
		return
	}
	d.history.yielded = generation
	d.workers.disk.do(func() {
		if err := d.disks.Layout().LeftBehind(""); err != nil {
			d.log.Warn().Err(err).Msg("cannot save that the disks here are current again")
		}
	})
}
