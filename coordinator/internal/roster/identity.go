package roster

import (
	"context"

	"colod/coordinator/api"
	"colod/coordinator/internal/settings"
	"colod/coordinator/pair"
	"colod/internal/vmid"
)

// VMIdentity returns that of a VM; nil if it is not known yet. It takes no lock.
func (r *Roster) VMIdentity(name string) *vmid.VMIdentity { return r.site.Identity(name) }

// renewDeleted gives a new identity to a VM that is about to be started under the name of a deleted
// one. Nothing tells whether its images still have that VM's data.
func (r *Roster) renewDeleted(ctx context.Context, c *settings.Change, name string) {
	if record, err := r.readRecord(ctx, name); err == nil && pair.IsDeleted(record) {
		c.RenewIdentity(name)
	}
}

// inheritIdentity gives a VM the ID of the one whose backup it was restored from. That changes no
// setting, so no host has to try it.
func (r *Roster) inheritIdentity(ctx context.Context, q *api.SiteChange, by string) (*api.SiteAnswer, error) {
	err := r.commitSite(ctx, settings.Edit{By: by, Do: func(_ *settings.Host, c *settings.Change) error {
		return c.InheritIdentity(q.Pair, q.RestoredID)
	}})
	if err != nil {
		return nil, err
	}
	hosts := r.askAllHosts(ctx, settings.Exchange{})
	return &api.SiteAnswer{Revision: hosts[0].Revision, Changed: []api.Setting{}, Hosts: hosts}, nil
}
