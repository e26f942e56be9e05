package roster

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver/storage"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/vmfiles"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/internal/util/realpath"
	"colod/qmp"
	"colod/qmp/disk"
)

// This file deletes this host's images of VMs that were deleted with their disks. It also keeps the
// list of the files that VMs need, because a deletion must leave the files of other VMs alone.
//
// A "removal" is a mark in the site's shared description. It tells one host that a VM is gone, and
// whether the host is to delete the VM's images. A host that was off finds the mark later.

// cleanRemoved carries out the removals that the description has for this host. It deletes a VM's
// images if the removal asks for that, and otherwise only notes which images stay. It returns the
// removals that have failed. The caller holds r.changing.
func (r *Roster) cleanRemoved(h *site.Host, d site.Description, v *site.View) (open []api.ConfigChange) {
	vms := r.listNeeds(h, d, v)
	r.site.needs.Store(&vms)
	if err := r.saveNeeds(); err != nil {
		r.log.Warn().Err(err).Msg("the list of the files that VMs need is not up to date")
	}
	removals := d.ListRemovals(r.cfg.Node)
	for _, name := range slices.Sorted(maps.Keys(removals)) {
		removal, p := removals[name], v.Removed[name]
		// A spare uses the entry of its driver, because p may belong to an earlier VM with that
		// name.
		if taken, _ := r.findTaken(name); taken != nil && (p == nil || removal.Images) {
			if d := r.Driver(name); d.QEMU() == nil {
				r.retireLocked(d)
				p = taken
			}
		}
		if !removal.Images {
			if p != nil {
				r.site.deleted[name] = r.listImages(h.AddDisks(p, removal))
			}
			continue
		}
		var err error
		// due is false if this host has deleted the images already, and has only to report that.
		if due, done := r.site.BeginCleaning(name, removal); due {
			if err = r.confirmRemoval(name, removal); err == nil && p != nil {
				r.site.deleted[name], err = r.deleteImages(h.AddDisks(p, removal), vms)
			}
			if err == nil {
				err = done()
			}
		}
		if err == nil {
			err = r.commitSite(r.ctx, site.Edit{Do: func(_ *site.Host, c *site.Change) error {
				c.MarkCleaned(r.cfg.Node, name, removal)
				return nil
			}})
		}
		if err != nil {
			open = append(open, api.ConfigChange{Pair: name, Kind: api.ConfigRemoved, Keys: []string{"disks"}, Reason: err.Error()})
		}
	}
	return open
}

// confirmRemoval fails unless the witness's description has this removal too. An old copy of the
// description may still have the removal of an earlier VM with the same name.
func (r *Roster) confirmRemoval(name string, removal site.Removal) error {
	if err := r.catchUp(r.ctx); err != nil {
		return fmt.Errorf("images are deleted only while the witness answers: %w", err)
	}
	if r.site.Description().ListRemovals(r.cfg.Node)[name].Revision != removal.Revision {
		return errors.New("the removal is out of date, and deletes nothing")
	}
	return nil
}

// saveNeeds writes the list of the files that VMs need, if the stored list differs. It writes
// nothing while the site's settings are lost, because the list would lack the added disks.
func (r *Roster) saveNeeds() error {
	if vms := r.site.needs.Load(); vms != nil && !r.site.IsLost() {
		return vmfiles.Save(r.cfg.StateDir, *vms)
	}
	return nil
}

// listNeeds returns the files of all VMs that this host knows of: those that run, that are stopped,
// that wait for a reload or for their next start, and removed ones whose images are still there.
func (r *Roster) listNeeds(h *site.Host, d site.Description, v *site.View) (vms []vmfiles.VM) {
	configs := slices.Concat(r.listServed(), r.listIdleConfigs(), h.ListEntries(d), slices.Collect(maps.Values(v.Next)))
	files := []*config.Config{v.Config}
	if edited, err := config.Load(r.cfg.File); err == nil {
		files = append(files, edited)
	}
	for _, file := range files {
		for i := range file.Pairs {
			if p := &file.Pairs[i]; v.Removed[p.Name] == nil {
				configs = append(configs, p)
			}
		}
	}
	for name, p := range v.Removed {
		// A removed VM counts only while its images exist, because it may then be started again.
		p = h.AddDisks(p, d.ListRemovals(r.cfg.Node)[name])
		if slices.ContainsFunc(p.Disks, func(d config.Disk) bool { return d.Kind != string(disk.Shared) && exists(d.Path) }) {
			configs = append(configs, p)
		}
	}
	for _, p := range configs {
		vm := vmfiles.Describe(p)
		if !slices.ContainsFunc(vms, func(o vmfiles.VM) bool { return o.Name == vm.Name && slices.Equal(o.Files, vm.Files) }) {
			vms = append(vms, vm)
		}
	}
	slices.SortStableFunc(vms, func(a, b vmfiles.VM) int { return cmp.Compare(a.Name, b.Name) })
	return vms
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// cleaning is what a host has done with the files of a removed VM.
type cleaning struct {
	deleted []string
	kept    map[string]string // by path, why a file was not deleted
}

// listImages reports the images of a VM as kept, for a VM that was deleted without its disks.
func (r *Roster) listImages(p *config.Pair) cleaning {
	c := cleaning{kept: map[string]string{}}
	for _, d := range p.Disks {
		if exists(d.Path) {
			c.kept[d.Path] = "the VM was deleted without --disks"
		}
	}
	for _, item := range storage.ListInventory(machine.Disks(p, r.cfg.StateDir), r.cfg.Node) {
		c.kept[item.Path] = item.Reason
	}
	return c
}

// deleteImages deletes this host's files of a VM's disks, if the ownership record says that the VM
// is deleted. If the name belongs to an existing VM again, the files stay for good. Files that
// another of vms needs stay too.
func (r *Roster) deleteImages(p *config.Pair, vms []vmfiles.VM) (c cleaning, err error) {
	record, err := r.readRecord(r.ctx, p.Name)
	if err != nil {
		return c, fmt.Errorf("images are deleted only while the witness answers: %w", err)
	}
	if !pair.IsDeleted(record) {
		r.log.Warn().Str("pair", p.Name).Msg("the images of the removed VM stay, because its ownership record does not say that it is deleted")
		return c, nil
	}
	dir := platform.VMDir(r.cfg.RunDir, p.Name)
	if _, alive := qmp.RegisteredTaps(dir); alive || r.Driver(p.Name) != nil {
		return c, errors.New("the VM is still served here")
	}
	others := vmfiles.Find(r.cfg.StateDir, slices.DeleteFunc(slices.Clone(vms), func(vm vmfiles.VM) bool { return vm.Name == p.Name }), "")
	l := machine.Disks(p, r.cfg.StateDir)
	c.kept = map[string]string{}
	// A person has named the VM's disks and snapshots, but not the images that colod has kept.
	for _, item := range storage.ListInventory(l, r.cfg.Node) {
		if item.Kind == "" {
			c.kept[item.Path] = "it was set aside as a kept image: " + item.Reason
		}
	}
	own := listOwnFiles(l)
	for _, path := range own {
		if why := others.Explain(path); why != "" {
			c.kept[path] = why
		} else if vmfiles.IsLocked(path) {
			// The VM's own QEMU has ended, so another program has the file open. Keep the file
			// for good, because a retry would delete it as soon as that program ends.
			c.kept[path] = "another program has it open (see fuser -v)"
		}
	}
	c.deleted, err = l.DeleteImages(slices.Concat(slices.Collect(maps.Keys(others)), slices.Collect(maps.Keys(c.kept))))
	for _, path := range append(listOwnCDs(l), l.VariablesPath) {
		if err == nil && exists(path) && c.kept[path] == "" {
			if err = os.Remove(path); err == nil {
				c.deleted = append(c.deleted, path)
			}
		}
	}
	if err == nil {
		c.explainRest(p, l, own)
	}
	r.log.Info().Str("pair", p.Name).Strs("files", c.deleted).Any("kept", c.kept).Msg("the images of the removed VM were deleted")
	return c, err
}

// listOwnFiles returns the existing files of a VM's replicated disks, own CD images and UEFI
// variables.
func listOwnFiles(l *disk.Layout) (all []string) {
	for _, d := range l.Disks {
		if d.Kind == disk.Replicated {
			all = slices.Concat(all, []string{d.Path, realpath.Resolve(d.Path)}, vmfiles.ListBeside(d.Path))
		}
	}
	all = slices.Concat(all, vmfiles.ListTree(l.Dir), listOwnCDs(l), []string{l.VariablesPath})
	return slices.DeleteFunc(all, func(path string) bool { return !exists(path) })
}

// listOwnCDs returns the paths at which colod create puts the CD images that it makes for a VM. The
// VM's entry may no longer list them, because they may have been ejected.
func listOwnCDs(l *disk.Layout) (all []string) {
	for i := 0; i < qmp.MaxCDROMs && len(l.Disks) > 0; i++ {
		all = append(all, vmfiles.NameOwnCD(l.Disks[0].Path, i))
	}
	return all
}

// explainRest adds to c.kept the remaining files of a VM, which colod never deletes, each with the
// reason.
func (c *cleaning) explainRest(p *config.Pair, l *disk.Layout, own []string) {
	keep := func(path, why string) {
		if exists(path) {
			c.kept[path] = cmp.Or(c.kept[path], why)
		}
	}
	for _, d := range l.Disks {
		switch {
		case d.Kind == disk.Shared:
			keep(d.Path, "it is a shared disk")
		case d.Device:
			keep(d.Path, "it is a block device")
		default:
			keep(d.Path, cmp.Or(c.kept[realpath.Resolve(d.Path)], "it is no image file"))
		}
	}
	for _, path := range p.CDROMs {
		keep(path, "it is a CD image")
	}
	for _, path := range own {
		if st, err := os.Stat(path); err == nil && st.Mode().IsRegular() {
			keep(path, "it is an earlier state of the VM's disk that was set aside: delete it when nobody needs it")
		}
	}
}
