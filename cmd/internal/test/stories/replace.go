package stories

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/client/evacuation"
	"colod/coordinator/config"
	disks "colod/coordinator/driver/storage"
	"colod/internal/test/must"
)

// This file plays the step replace of a story (doc.go). A marker is a text that the VM has saved on
// a disk, and it is owed while colod must not lose it (oracle.go).

// removalLimit is when a person gives up on colod host remove, which retries a refusal for longer.
const removalLimit = 6 * time.Second

// replace runs colod host remove on the other host, and then does what that command says: the
// person saves the files that it and colod setup --undo name, and erases the host. The empty
// machine joins the site under the same name.
func (p *player) replace(host string) bool {
	rest := other(host)
	if _, isStandIn := p.site.(Paths); !isStandIn || p.off[rest] || p.off[Witness] {
		return false
	}
	cfg, err := config.Load(filepath.Join(p.site.Dir(host), "colod.yaml"))
	must.OK(p.t, err)
	named, err := p.removeHost(host)
	if err != nil {
		p.note("        %.300s", err)
	} else {
		p.switchOff(host, p.site.CutPower)
		p.erase(host, slices.Concat(named, disks.ListHostInventory(cfg)))
	}
	// This also takes back a removal that was stored just as the person gave up.
	ctx, cancel := context.WithTimeout(p.t.Context(), commandLimit)
	defer cancel()
	ip, _, _ := net.SplitHostPort(cfg.Listen)
	if _, err := p.client(rest).ChangeSite(ctx, api.SiteChange{AddHost: host, HostAddress: ip}); err != nil {
		p.note("        host add: %.300s", err)
	}
	return err == nil && p.switchOn(host)
}

// removeHost returns the data that colod host remove has named.
func (p *player) removeHost(host string) ([]api.KeptImage, error) {
	ctx, cancel := context.WithTimeout(p.t.Context(), removalLimit)
	defer cancel()
	newJob := func(on string) *evacuation.Job {
		return evacuation.NewJob(client.Socket(p.socket(on)), host, func(string) {})
	}
	removal := &evacuation.Removal{Job: newJob(other(host)), Drain: newJob(host).Drain}
	_, err := removal.Run(ctx)
	return removal.Kept, err
}

// erase empties a host's storage. The markers in the named files are saved, and so no longer owed
// if no other file has them.
func (p *player) erase(host string, named []api.KeptImage) {
	var saved []string
	elsewhere := p.locate(other(host))
	for marker, places := range p.locate(host) {
		isNamed := func(path string) bool {
			return slices.ContainsFunc(named, func(k api.KeptImage) bool { return isSameFile(path, k.Path) || isSameFile(filepath.Dir(path), k.Path) })
		}
		if slices.ContainsFunc(places, isNamed) && !slices.ContainsFunc(elsewhere[marker], isCopy) {
			saved = append(saved, marker)
		}
	}
	p.t.Logf("host %s is removed and erased; %d files were named", host, len(named))
	p.excuse(saved, "a person has saved the files that colod named")
	dir := storage(p.site, host)
	must.OK(p.t, errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)))
	delete(p.backups, host)
	p.touched[host] = true
}
