package roster

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/carry"
)

// A setting may give a VM a CD image that only one of its hosts has. This file has the other hosts
// fetch that image before the VM's next start, and refuses a CD image that no host has.
//
// A setting is a value that all hosts of the site share, as from colod set. It is "pending" until
// the VM's next start. A spare is a host that runs the secondary of a VM that does not list it, and
// a takenVM is what the spare stores about that VM (spare.go).

// IsNextCD reports whether a VM gets this CD image at its next start.
func (r *Roster) IsNextCD(name, path string) bool {
	h, own := r.site.Look()
	_, next, err := r.resolveVM(h, own.Description, name)
	return err == nil && next != nil && slices.Contains(next.CDROMs, path)
}

// fetchCDs gets the pending CD images that this host lacks from the other hosts, in the background.
// It returns a text on the progress, and the copies that have failed.
func (r *Roster) fetchCDs() (progress string, open []api.ConfigChange) {
	for name, p := range r.site.outcome.Load().next {
		var hosts []http.RoundTripper
		for _, host := range r.listHostsOf(p) {
			hosts = append(hosts, r.peers.API(host))
		}
		for _, path := range listLackingCDs(p) {
			if percent, err := r.cds.Seek(r.ctx, name, path, hosts); err != nil {
				open = append(open, api.ConfigChange{Pair: name, Kind: api.ConfigChanged, Keys: []string{"cdroms"}, Reason: fmt.Sprintf("%s cannot be copied to this host: %v", path, err)})
			} else {
				progress = fmt.Sprintf("%s is being copied to host %s: %d %%", path, r.cfg.Node, percent)
			}
		}
	}
	return progress, open
}

// listHostsOf returns the other hosts of a VM: those that it lists, and then the spares that have a
// copy of it.
func (r *Roster) listHostsOf(p *config.Pair) []string {
	d := r.Driver(p.Name)
	spares := slices.DeleteFunc(r.peers.Names(), func(host string) bool {
		return p.NodeOf(host).Name != "" || d == nil || !d.HasPart(host)
	})
	return append(p.Peers(r.cfg.Node), spares...)
}

// removeFetchedCDs deletes the CD images that a spare has fetched and that belong to one VM alone,
// when that VM continues without the spare. A later deletion of the VM would not reach this host,
// and a new VM with the same name would boot with the keys on the old CD.
func (r *Roster) removeFetchedCDs(g *takenVM) (err error) {
	if g == nil || len(g.OwnCDs) == 0 {
		return nil
	}
	_, own := r.site.Look()
	// Keep the images if the VM has left the site, or if this host has become one of the VM's
	// hosts.
	if len(own.Description.ListHosts(g.Spec.VM)) == 0 || slices.Contains(own.Description.ListHosts(g.Spec.VM), r.cfg.Node) {
		return nil
	}
	for _, path := range g.OwnCDs {
		isUsed := func(p *config.Pair) bool { return slices.Contains(p.CDROMs, path) }
		if carry.IsFetched(path) && !slices.ContainsFunc(r.listServed(), isUsed) {
			err = errors.Join(err, os.Remove(path))
		}
	}
	return err
}

// listLackingCDs returns the CD images of p that this host lacks, and so would fetch. Package
// policy has accepted their paths.
func listLackingCDs(p *config.Pair) []string {
	return slices.DeleteFunc(slices.Clone(p.CDROMs), exists)
}

// omitLackingCDs returns next without the new CD images that this host would fetch. For each new CD
// image, it notes in host.Files whether this host has the file.
func omitLackingCDs(was, next *config.Pair, host *api.SiteHost) *config.Pair {
	rest, lacking := *next, listLackingCDs(next)
	host.Files = map[string]bool{}
	rest.CDROMs = slices.DeleteFunc(slices.Clone(next.CDROMs), func(path string) bool {
		if slices.Contains(was.CDROMs, path) {
			return false
		}
		host.Files[path] = !slices.Contains(lacking, path)
		return !host.Files[path]
	})
	return &rest
}

// findMissingCD refuses a CD image that none of these hosts has.
func findMissingCD(hosts []api.SiteHost) error {
	for _, host := range hosts {
		for path := range host.Files {
			if !slices.ContainsFunc(hosts, func(other api.SiteHost) bool { return other.Files[path] }) {
				return errors.New("nothing was changed: host " + host.Node + ": cdroms: the CD image " + path + " does not exist on this host; copy it to one of the VM's hosts, or correct the path")
			}
		}
	}
	return nil
}
