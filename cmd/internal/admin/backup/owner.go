package backup

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/internal/vmid"
)

// This file decides whether a backup belongs to a VM, because different VMs can have one name.

// Owner is what is known of a VM, or of the one that a backup was made of.
type Owner struct {
	Identity *vmid.VMIdentity // nil if the VM or the backup has no ID
	Config   *config.Pair     // nil if there is no description that this colod can read
}

// NewOwner reads the description of a VM. Both arguments may be nil.
func NewOwner(identity *vmid.VMIdentity, m *api.BackupMachine) Owner {
	vm := Owner{Identity: identity}
	if m != nil {
		vm.Config, _ = config.CheckPair("", []byte(m.Config)) // without it, nothing counts as certain
	}
	return vm
}

// fetchIdentity asks this host's daemon for the identity of a VM.
func fetchIdentity(ctx context.Context, c *api.Client, name string) (*vmid.VMIdentity, error) {
	st, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	if at := slices.IndexFunc(st.Pairs, func(p api.PairStatus) bool { return p.Pair == name }); at >= 0 {
		return st.Pairs[at].Identity, nil
	}
	var elsewhere api.PairStatus
	if resp, err := c.Open(ctx, http.MethodGet, "/v1/pairs/"+url.PathEscape(name), nil); err == nil { // else the backup says why
		defer resp.Body.Close()
		if err := json.NewDecoder(resp.Body).Decode(&elsewhere); err != nil {
			return nil, err
		}
	}
	return elsewhere.Identity, nil
}

// relation is what a backup is to a VM.
type relation int

const (
	foreign   relation = iota // it is of another VM
	uncertain                 // it may be the VM's: it can be restored, and is never deleted
	twin                      // it is of a VM with this ID that may still run at another site
	ancestor                  // it is of the original, from before the VM was restored from that
	own                       // it is of this VM at this site
)

// relate returns what a backup of a VM with the same name is to vm. of is the backup's owner, and
// made is the backup's time.
func (vm Owner) relate(of Owner, made time.Time) relation {
	switch id := vm.Identity; {
	case id.IsSameInstance(of.Identity):
		return own
	case id.IsSameVM(of.Identity) && made.Before(id.Restored):
		return ancestor
	case id.IsSameVM(of.Identity):
		return twin
	case id.Disowns(of.Identity.String(), made):
		return foreign
	case vm.Config == nil || of.Config == nil:
		return uncertain
	case !vm.SharesMAC(of):
		return foreign
	case vm.sharesHost(of) && vm.hasDisksOf(of): // a copied file gives two sites one MAC address
		return own
	}
	return uncertain
}

// IsForeign reports whether a backup is known to be of another VM with this one's name.
func (vm Owner) IsForeign(b *Backup) bool { return vm.relate(b.Owner, b.Time) == foreign }

func (vm Owner) listMACs() (all []string) {
	if vm.Config != nil {
		for _, card := range vm.Config.Cards() {
			all = append(all, card.HardwareAddr().String())
		}
	}
	return all
}

// SharesMAC reports whether both are known to have a MAC address in common.
func (vm Owner) SharesMAC(of Owner) bool {
	theirs := of.listMACs()
	return slices.ContainsFunc(vm.listMACs(), func(mac string) bool { return slices.Contains(theirs, mac) })
}

func (vm Owner) sharesHost(of Owner) bool {
	return slices.ContainsFunc(vm.Config.Nodes, func(n config.PairNode) bool { return of.Config.NodeOf(n.Name).Address == n.Address })
}

// hasDisksOf reports whether the disks that both have are of equal size.
func (vm Owner) hasDisksOf(of Owner) bool {
	n := min(len(vm.Config.Disks), len(of.Config.Disks))
	return slices.EqualFunc(vm.Config.Disks[:n], of.Config.Disks[:n], func(a, b config.Disk) bool { return a.Size == b.Size })
}

// String names the VM by what an administrator can compare.
func (vm Owner) String() string {
	var facts []string
	if vm.Identity != nil {
		facts = append(facts, "ID "+vm.Identity.ID)
	}
	if vm.Config != nil {
		var hosts []string
		for _, n := range vm.Config.Nodes {
			hosts = append(hosts, n.Name)
		}
		facts = append(facts, "MAC "+strings.Join(vm.listMACs(), " "), "hosts "+strings.Join(hosts, " and "))
	}
	if facts == nil {
		return "no description"
	}
	return strings.Join(facts, ", ")
}
