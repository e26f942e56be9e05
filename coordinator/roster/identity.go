package roster

import (
	"context"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/internal/vmid"
)

// A VM's identity tells it from other VMs that have had the same name. site/identity.go stores it
// in the description, the data that all hosts of the site share. This file has the events that
// change it.

// VMIdentity returns the identity of a VM, or nil if it is not known yet. It takes no lock.
func (r *Roster) VMIdentity(name string) *vmid.VMIdentity { return r.site.Identity(name) }

// renewDeleted gives a new identity to a VM that is about to be started under the name of a deleted
// VM, because colod cannot know whether the images still hold the deleted VM's data.
func (r *Roster) renewDeleted(ctx context.Context, c *site.Change, name string) {
	if record, err := r.readRecord(ctx, name); err == nil && pair.IsDeleted(record) {
		c.RenewIdentity(name)
	}
}

// inheritIdentity gives a restored VM the ID of the VM from which the backup was made. That changes
// no setting, so no host has to try the change.
func (r *Roster) inheritIdentity(ctx context.Context, q *api.SiteChange, by string) (*api.SiteAnswer, error) {
	err := r.commitSite(ctx, site.Edit{By: by, Do: func(_ *site.Host, c *site.Change) error {
		return c.InheritIdentity(q.Pair, q.RestoredID)
	}})
	if err != nil {
		return nil, err
	}
	hosts := r.askAllHosts(ctx, site.Exchange{})
	return &api.SiteAnswer{Revision: hosts[0].Revision, Changed: []api.Setting{}, Hosts: hosts}, nil
}
