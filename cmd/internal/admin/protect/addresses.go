package protect

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"

	"colod/cmd/internal/admin/cloudinit"
	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/vmfiles"
	"colod/coordinator/site"
	"colod/internal/exitcode"
)

// CheckAddresses refuses fixed addresses for the job's VM that a host, the witness or another VM on
// its bridge has. Call it after Check.
func (j *Job) CheckAddresses(ctx context.Context, wanted []netip.Addr) error {
	if len(wanted) == 0 {
		return nil
	}
	cluster, err := j.Options.Daemon.FetchCluster(ctx)
	if err != nil {
		return err
	}
	overview, err := j.Options.Daemon.FetchOverview(ctx)
	if err != nil {
		return err
	}
	cfg, err := site.LoadConfig(j.Options.Config)
	if err != nil {
		return err
	}
	owners := addressOwners{}
	owners.addVMs(overview.Guests, cfg.Pairs, j.Machine.Cards[0].Bridge)
	owners.addHosts(cluster, overview.Witness)
	for _, a := range wanted {
		if owner := owners[a]; owner != "" {
			return exitcode.UsageError(fmt.Errorf("the address %s belongs to %s; choose a free one", a, owner))
		}
	}
	return nil
}

// addressOwners has words such as "host a" for each address that is in use.
type addressOwners map[netip.Addr]string

// add takes an address alone, with a port, with a prefix's length, or in a URL. It skips names.
func (o addressOwners) add(owner string, places ...string) {
	for _, place := range places {
		if u, err := url.Parse(place); err == nil && u.Host != "" {
			place = u.Hostname()
		} else if host, _, err := net.SplitHostPort(place); err == nil {
			place = host
		} else if p, err := netip.ParsePrefix(place); err == nil {
			place = p.Addr().String()
		}
		if a, err := netip.ParseAddr(place); err == nil {
			o[a.Unmap().WithZone("")] = owner
		}
	}
}

func (o addressOwners) addHosts(cluster *api.Cluster, witness []string) {
	o.add("the witness", witness...)
	own, _ := net.InterfaceAddrs() // without them, the site's list of hosts remains
	for _, a := range own {
		o.add("host "+cluster.Node, a.String())
	}
	for _, n := range cluster.Nodes {
		o.add("host "+n.Name, n.Address)
		o.add("host "+n.Name, n.Node.Paths...)
	}
}

// addVMs adds the addresses that colod has seen on the bridge. For a VM without one, such as a VM
// that is off, those count that colod create gave it.
func (o addressOwners) addVMs(vms []api.OverviewGuest, entries []config.Pair, bridge string) {
	isSeen := map[string]bool{}
	for _, vm := range vms {
		if vm.Machine == nil {
			continue
		}
		for _, card := range vm.Machine.Cards {
			if card.Bridge == bridge {
				o.add("the VM "+vm.Status.Pair, card.IPs...)
				isSeen[vm.Status.Pair] = isSeen[vm.Status.Pair] || slices.ContainsFunc(card.IPs, isRoutable)
			}
		}
	}
	for _, p := range entries {
		if cards := p.Cards(); isSeen[p.Name] || len(cards) == 0 || cards[0].Bridge != bridge {
			continue
		}
		for _, path := range p.CDROMs {
			if !vmfiles.IsOwnCD(path) {
				continue
			}
			for _, a := range cloudinit.ListAddresses(path) {
				o[a] = "the VM " + p.Name + ", which got it from colod create"
			}
		}
	}
}

func isRoutable(address string) bool {
	a, _ := netip.ParseAddr(address) // an invalid one is not routable
	return a.IsGlobalUnicast()
}
