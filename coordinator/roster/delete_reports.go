package roster

import (
	"errors"
	"os"
	"path/filepath"

	"colod/coordinator/driver"
	"colod/coordinator/site"
)

// A report describes one difference between the output of a VM's two copies. A crash record has the
// end of the VM's console log. A "removal" is a mark in the data that all hosts share
// (site.Description), which tells one host that a VM was deleted.

// deleteReports deletes the reports and the crash records of the VMs that were removed from the
// site, because both hold what a VM has sent or shown. A VM's driver deletes them too, but a host
// that was off during the deletion has no driver for the VM any more. The caller holds r.changing.
func (r *Roster) deleteReports(d site.Description) {
	removals := d.ListRemovals(r.cfg.Node)
	// Each VM that this host has had has a directory here, and a new host has none.
	dirs, _ := os.ReadDir(filepath.Join(r.cfg.StateDir, "reports"))
	for _, dir := range dirs {
		name := dir.Name()
		if _, isRemoved := removals[name]; !isRemoved || r.Driver(name) != nil {
			continue
		}
		err := errors.Join(
			driver.DeleteReports(filepath.Join(r.cfg.StateDir, "reports", name)),
			os.RemoveAll(filepath.Join(r.cfg.StateDir, "pairs", name, "crashes")),
		)
		if err != nil {
			r.log.Warn().Err(err).Str("pair", name).Msg("cannot remove the reports and the crash records of the removed VM")
		}
	}
}
