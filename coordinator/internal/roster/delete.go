package roster

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/guest"
	"colod/coordinator/internal/site"
	"colod/coordinator/pair"
	"colod/coordinator/platform"
	"colod/qmp"
)

// cleanRemoved deletes the images of the guests that were removed with them. The caller holds r.changing.
func (r *Roster) cleanRemoved(h *site.Host, d site.Description, v *site.View) (open []api.ConfigChange) {
	removals := d.ListRemovals(r.cfg.Node)
	for _, name := range slices.Sorted(maps.Keys(removals)) {
		removal, p := removals[name], v.Removed[name]
		if taken, _ := r.findTaken(name); taken != nil && p == nil {
			if d := r.Driver(name); d.VM() == nil {
				r.retireLocked(d)
				p = taken
			}
		}
		if !removal.Images {
			continue
		}
		var err error
		if due, done := r.site.BeginCleaning(name, removal); due {
			if p != nil {
				r.site.deleted[name], err = r.deleteImages(h.AddDisks(p, removal))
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

// deleteImages deletes what this host has of a guest's disks, if the record says that the guest is
// deleted. If the name belongs to a living guest again, they stay for good.
func (r *Roster) deleteImages(p *config.Pair) ([]string, error) {
	record, err := r.readRecord(r.ctx, p.Name)
	if err != nil {
		return nil, fmt.Errorf("images are deleted only while the witness answers: %w", err)
	}
	if !pair.IsDeleted(record) {
		r.log.Warn().Str("pair", p.Name).Msg("the images of the removed guest stay, because its ownership record does not say that it is deleted")
		return nil, nil
	}
	dir := platform.VMDir(r.cfg.RunDir, p.Name)
	if _, alive := qmp.RegisteredTaps(dir); alive || r.Driver(p.Name) != nil {
		return nil, errors.New("the guest is still served here")
	}
	var keep []string
	for _, other := range append(r.listServed(), r.listIdleConfigs()...) {
		keep = append(keep, other.CDROMs...)
		for _, d := range other.Disks {
			keep = append(keep, d.Path)
		}
	}
	deleted, err := guest.Disks(p, r.cfg.StateDir).DeleteImages(keep)
	if variables := guest.Variables(p, r.cfg.StateDir); err == nil && variables != "" {
		if err = os.Remove(variables); err == nil {
			deleted = append(deleted, variables)
		} else if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	}
	r.log.Info().Str("pair", p.Name).Strs("files", deleted).Msg("the images of the removed guest were deleted")
	return deleted, err
}
