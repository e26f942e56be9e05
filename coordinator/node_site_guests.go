package coordinator

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/guest"
	"colod/coordinator/internal/site"
	"colod/coordinator/pair"
	"colod/coordinator/platform"
	"colod/internal/util/atomicfile"
	"colod/qmp"
)

// PrepareStart gives a guest that does not run its pending settings. Only the node that is asked to
// start it does that, so no guest is started with settings that the description has replaced.
func (n *Node) PrepareStart(ctx context.Context, name, by string) error {
	if n.Driver(name) == nil {
		return nil
	}
	n.askHosts(ctx, n.listDifferingPeers(), site.Exchange{})
	n.awaitDriver(ctx, name)
	depends := false // the guest is off, and has settings
	err := n.commitSite(ctx, site.Edit{By: by, Do: func(h *site.Host, c *site.Change) error {
		some, waiting := c.HasSettings(name)
		if depends = some && n.isGuestOff(ctx, name); !depends {
			return nil
		}
		now, next, unfit := n.resolvePair(h, c.Description, name)
		if now != nil && site.LacksAddedDisk(c.Description, now) {
			return fmt.Errorf("the guest is not started without one of its disks: %w", unfit)
		}
		if next == nil || unfit != nil || waiting && n.checkVersions(ctx, name) != nil {
			return nil // the status shows that they are still pending
		}
		if err := n.makeAddedImages(ctx, c.Description, next); err != nil {
			return err
		}
		c.StartPending(name)
		return nil
	}})
	if errors.Is(err, errNoSite) || errors.As(err, new(*site.ArbiterError)) && !depends {
		return nil // the start itself reports the arbiter
	}
	if o := n.site.outcome.Load(); err != nil || o.digest == n.site.Digest() && len(o.open) == 0 {
		return err
	}
	for _, c := range n.askAllHosts(ctx, site.Exchange{Apply: true})[0].Open {
		if depends && c.Pair == name && c.Kind == api.ConfigChanged {
			return fmt.Errorf("the guest is not started, because its settings cannot be applied: %s", c.Reason)
		}
	}
	n.awaitDriver(ctx, name)
	return nil
}

// isGuestOff reports whether the record lets no other node run the guest, and this one does not.
func (n *Node) isGuestOff(ctx context.Context, name string) bool {
	r, err := n.readRecord(ctx, name)
	d := n.Driver(name)
	return err == nil && d != nil && d.VM() == nil && (!r.Exists() || r.Ended || r.Speaker == n.cfg.Node && r.Standby == "")
}

// awaitDriver gives new drivers of a pair the time to read the record and to hear of each other.
func (n *Node) awaitDriver(ctx context.Context, name string) {
	idle := pair.Idle.String()
	for end := time.Now().Add(time.Second); time.Now().Before(end) && ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		if st, ok := n.PairStatus(name); !ok || st.State != idle && (!st.Peer.Up || st.Peer.State != idle) {
			return
		}
	}
}

// makeAddedImages makes the missing images of the disks that colod disk add has given a guest. One
// that the guest has used before is then refused as empty.
func (n *Node) makeAddedImages(ctx context.Context, d site.Description, p *config.Pair) error {
	l := guest.Disks(p, n.cfg.StateDir)
	added, firstPending := site.ListAddedDisks(d, p)
	for _, i := range added {
		err := atomicfile.MkdirAll(filepath.Dir(p.Disks[i].Path), 0o750)
		if err == nil {
			err = l.MakeImage(ctx, i)
		}
		if err != nil {
			return fmt.Errorf("make the image of disk %d: %w", i, err)
		}
	}
	if driver := n.Driver(p.Name); driver != nil && firstPending >= 0 {
		return driver.Disks().NoteDiskCount(l, firstPending)
	}
	return nil
}

// cleanRemoved deletes the images of the guests that were removed with them. The caller holds n.changing.
func (n *Node) cleanRemoved(h *site.Host, d site.Description, v *site.View) (open []api.ConfigChange) {
	removals := d.ListRemovals(n.cfg.Node)
	for _, name := range slices.Sorted(maps.Keys(removals)) {
		r, p := removals[name], v.Removed[name]
		if taken, _ := n.findTaken(name); taken != nil && p == nil {
			if d := n.Driver(name); d.VM() == nil {
				n.retireLocked(d)
				p = taken
			}
		}
		if !r.Images {
			continue
		}
		var err error
		if due, done := n.site.BeginCleaning(name, r); due {
			if p != nil {
				n.site.deleted[name], err = n.deleteImages(h.AddDisks(p, r))
			}
			if err == nil {
				err = done()
			}
		}
		if err == nil {
			err = n.commitSite(n.ctx, site.Edit{Do: func(_ *site.Host, c *site.Change) error {
				c.MarkCleaned(n.cfg.Node, name, r)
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
func (n *Node) deleteImages(p *config.Pair) ([]string, error) {
	record, err := n.readRecord(n.ctx, p.Name)
	if err != nil {
		return nil, fmt.Errorf("images are deleted only while the witness answers: %w", err)
	}
	if !pair.IsDeleted(record) {
		n.log.Warn().Str("pair", p.Name).Msg("the images of the removed guest stay, because its ownership record does not say that it is deleted")
		return nil, nil
	}
	dir := platform.VMDir(n.cfg.RunDir, p.Name)
	if _, alive := qmp.RegisteredTaps(dir); alive || n.Driver(p.Name) != nil {
		return nil, errors.New("the guest is still served here")
	}
	var keep []string
	for _, other := range append(n.pairsHere(), n.listIdleConfigs()...) {
		keep = append(keep, other.CDROMs...)
		for _, d := range other.Disks {
			keep = append(keep, d.Path)
		}
	}
	deleted, err := guest.Disks(p, n.cfg.StateDir).DeleteImages(keep)
	if variables := guest.Variables(p, n.cfg.StateDir); err == nil && variables != "" {
		if err = os.Remove(variables); err == nil {
			deleted = append(deleted, variables)
		} else if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	}
	n.log.Info().Str("pair", p.Name).Strs("files", deleted).Msg("the images of the removed guest were deleted")
	return deleted, err
}
