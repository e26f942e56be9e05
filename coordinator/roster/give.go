package roster

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/preflight"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/coordinator/witness"
	"colod/internal/sys/diskspace"
)

// This file adds a new VM to the site. The host on which the command runs "gives" the other hosts
// their entries, by writing those into the description. It writes its own entry last, when it has
// the VM's images.
//
// The description is the data that all hosts of the site share, and an entry is a VM's
// configuration.

// giveEntry handles the requests of a command that adds a VM:
//   - With q.Check, the other hosts only try the entry, and no entry is written. If q.Here is set
//     as well, this host checks the entry too.
//   - With neither flag, the other hosts try the entry, and each answers with a version that has
//     its own taps and paths (tryEntry). This host writes those versions into the description, and
//     the other hosts apply them.
//   - With q.Here alone, this host gets its own entry (serveEntry). The command sends this request
//     last, when this host has the VM's images.
func (r *Roster) giveEntry(ctx context.Context, q *api.SiteChange, by string) (*api.SiteAnswer, error) {
	p, err := config.CheckPair("the entry", []byte(q.Entry))
	if err != nil {
		return nil, err
	}
	if p.Name != q.Pair || p.NodeOf(r.cfg.Node).Name == "" || len(p.Nodes) < 2 {
		return nil, fmt.Errorf("the entry is not that of VM %s on host %s", q.Pair, r.cfg.Node)
	}
	if q.Here && !q.Check {
		return r.serveEntry(ctx, p, by)
	}
	record, err := r.readRecord(ctx, p.Name)
	if err != nil {
		return nil, &site.WitnessError{Err: err}
	}
	checkName := func(d site.Description) error {
		if hosts := d.ListHosts(p.Name); len(hosts) > 0 && !r.isAbandoned(d, record, p.Name) {
			return fmt.Errorf("host %s already has a VM %s: choose another name, or run colod delete %[2]s there", hosts[0], p.Name)
		}
		return nil
	}
	text, err := config.EncodePair(p)
	// An empty edit only catches up with the witness.
	if err = cmp.Or(err, r.commitSite(ctx, site.Edit{})); err != nil {
		return nil, err
	}
	h, _ := r.site.Look()
	if q.Here {
		if err := h.CheckOwn(p, r.listOthers(p.Name)); err != nil {
			return nil, fmt.Errorf("host %s: %w", r.cfg.Node, err)
		}
	}
	others := p.Peers(r.cfg.Node)
	tried := r.askHosts(ctx, others, site.Exchange{VM: p.Name, New: string(text), NewImages: h.OwnImages(), Proves: q.Check})
	if err := checkName(r.site.Description()); err != nil || q.Check {
		return &api.SiteAnswer{Changed: []api.Setting{}, Hosts: tried}, err
	}
	err = cmp.Or(findRefusal(tried), findOccupied(p, tried))
	if err == nil {
		err = r.commitSite(ctx, site.Edit{By: by, Do: func(_ *site.Host, c *site.Change) error {
			err := checkName(c.Description)
			for _, host := range tried {
				if host.Entry == "" {
					continue
				}
				theirs, bad := config.CheckPair("the entry of host "+host.Node, []byte(host.Entry))
				if err = cmp.Or(err, bad); err == nil {
					theirs.CopyNewerKeys(p)
					theirs.Name = p.Name
					err = c.Give(host.Node, theirs)
				}
			}
			return err
		}})
	}
	if err != nil {
		return nil, err
	}
	applied := r.askHosts(r.ctx, others, site.Exchange{VM: p.Name, Apply: true})
	return &api.SiteAnswer{Revision: r.site.Description().Revision(), Changed: []api.Setting{}, Hosts: applied}, nil
}

// serveEntry writes this host's own entry of a new VM into the description, and applies it. The VM
// then starts.
func (r *Roster) serveEntry(ctx context.Context, p *config.Pair, by string) (*api.SiteAnswer, error) {
	err := r.commitSite(ctx, site.Edit{By: by, Do: func(h *site.Host, c *site.Change) error {
		if c.HasOtherVM(r.cfg.Node, p) {
			return fmt.Errorf("the site has got another VM %s meanwhile: choose another name", p.Name)
		}
		return cmp.Or(r.checkOthers(p), h.Serve(c, p, r.listOthers(p.Name)))
	}})
	if err == nil {
		err = r.site.NoteInherited([]string{p.Name})
	}
	if err != nil {
		return nil, err
	}
	own := r.answerAsHost(site.Exchange{VM: p.Name, Apply: true})
	r.askHosts(r.ctx, r.peers.Names(), site.Exchange{})
	return &api.SiteAnswer{Revision: own.Revision, Changed: []api.Setting{}, Hosts: []api.SiteHost{own}}, nil
}

// listOthers returns the entries of this host's VMs, except for the VM with this name.
func (r *Roster) listOthers(name string) []*config.Pair {
	return slices.DeleteFunc(append(r.listServed(), r.listIdleConfigs()...), func(o *config.Pair) bool { return o.Name == name })
}

// isAbandoned reports whether this host has given a VM's entry to other hosts, and has then failed
// to add the VM itself. The ownership record must give no other host the right to run the VM.
func (r *Roster) isAbandoned(d site.Description, record witness.Record, name string) bool {
	isNobodys := !record.Exists() || pair.IsDeleted(record) || record.Primary == r.cfg.Node && record.Secondary == ""
	return isNobodys && r.Driver(name) == nil && d.IsOnlyGiven(r.cfg.Node, name)
}

// failsToStart reports whether a command on this host has added a VM that does not start, and that
// no other host has had the right to run. The command may then take the VM's entries back.
func (r *Roster) failsToStart(d site.Description, record witness.Record, name string) bool {
	driver := r.Driver(name)
	switch {
	case !d.IsWrittenBy(r.cfg.Node, name):
		// The VM comes from a file, or from a command on another host.
		return false
	case driver == nil:
		return !record.Exists()
	case driver.QEMU() != nil || record.Ended || record.Primary != r.cfg.Node || record.Secondary != "":
		// The VM runs here, has run and was shut down, or another host may have a copy.
		return false
	}
	st, _ := driver.Status()
	// QEMU does not start, the VM has stopped at once, or it waits because a start from this host's
	// disks would lose data (Loses).
	return findStartFailure(driver) != "" || st.State == pair.Stopped.String() || st.State == pair.Idle.String() && st.Loses != ""
}

// findOccupied returns an error if a host was not reached, or has a file that the first copy of the
// VM's disks would overwrite.
func findOccupied(p *config.Pair, hosts []api.SiteHost) error {
	for _, host := range hosts {
		if host.Unreached != "" {
			return fmt.Errorf("host %s cannot get the entry, because %s", host.Node, host.Unreached)
		}
		for path, isThere := range host.Files {
			if isThere && !slices.Contains(p.CDROMs, path) {
				return fmt.Errorf("%s exists on host %s, and may be the disk of a VM: run this command again", path, host.Node)
			}
		}
	}
	return nil
}

// tryEntry returns why this host could not run the new VM of q.New. It fills host with the entry
// that this host would use, with the files that exist here already, and with the free space.
func (r *Roster) tryEntry(ctx context.Context, q site.Exchange, host *api.SiteHost) error {
	p, err := config.CheckPair("the entry", []byte(q.New))
	if err != nil {
		return err
	}
	var asked []string
	for _, path := range site.ListFiles(p) {
		asked = append(asked, *path)
	}
	h, _ := r.site.Look()
	if err := h.Place(p, q.NewImages, r.listOthers(p.Name)); err != nil {
		return err
	}
	host.Files = map[string]bool{}
	for i, path := range site.ListFiles(p) {
		host.Files[asked[i]] = exists(*path)
	}
	if len(p.Disks) > 0 {
		host.Free, _ = diskspace.Free(p.Disks[0].Path) // CheckNew names a directory that is missing
	}
	text, err := config.EncodePair(p)
	host.Entry = string(text)
	p.CDROMs = nil // this host fetches the CD images with its first copy of the VM
	var fault error
	host.Warnings, fault = splitProblems(append(preflight.CheckNew(p), r.checkEntry(ctx, nil, p, false)...))
	if err = cmp.Or(err, r.checkOthers(p), fault); err != nil || !q.Proves {
		return err
	}
	if err := preflight.ProveCOLO(ctx, p.VM.QEMU, len(p.Disks) > 0); err != nil {
		return fmt.Errorf("its QEMU cannot protect a VM: %w; see colod doctor there", err)
	}
	return nil
}
