package lab

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"time"

	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/image"
)

// This file names, configures and watches the VMs of a lab that has several (Options.VMs).

const maxVMs = 32

// VM is one of a lab's VMs.
type VM struct {
	Name string `json:"name"`
	IPv4 string `json:"ipv4"`
	IPv6 string `json:"ipv6"`
}

// ListVMs returns all VMs. The lab's status, and the faults of a single VM, are about the first.
func ListVMs(l *Lab) []VM {
	all := []VM{{vmName, image.IPv4, image.IPv6}}
	for n := 2; n <= l.state.VMs; n++ {
		all = append(all, VM{fmt.Sprint(vmName, n), fmt.Sprint("192.0.2.", 100+n), fmt.Sprint("2001:db8::", 100+n)})
	}
	return all
}

// listMoreDisks returns the disk of each VM but the first, if they have one.
func listMoreDisks(l *Lab, host string) (all []diskConfig) {
	for _, g := range ListVMs(l)[1:] {
		if l.state.Disk != "" {
			all = append(all, diskConfig{filepath.Join(l.storageDir(host), g.Name+".raw"), "raw", l.state.Disk, "replicated", false})
		}
	}
	return all
}

// listEntries returns each VM's values for hostConfig, the template of colod.yaml in vm.go. They
// are derived from the first VM's values.
func listEntries(l *Lab, host string, first map[string]any) []map[string]any {
	all, disks := []map[string]any{maps.Clone(first)}, listMoreDisks(l, host)
	for i, g := range ListVMs(l)[1:] {
		entry, st := maps.Clone(first), l.state
		st.Append = strings.NewReplacer(image.IPv4+"/", g.IPv4+"/", image.IPv6+"/", g.IPv6+"/").Replace(st.Append)
		entry["Pair"], entry["Tap"], entry["MAC"], entry["State"], entry["Disks"] = g.Name, g.Name, fmt.Sprintf("52:54:00:c1:00:%02x", i+2), st, nil
		if len(disks) > 0 {
			entry["Disks"] = disks[i : i+1]
		}
		all = append(all, entry)
	}
	return all
}

// ReadPrimaries returns the status of each VM on its primary's host, by name.
func ReadPrimaries(ctx context.Context, l *Lab) map[string]Status {
	all := map[string]Status{}
	for _, host := range l.Hosts() {
		vms, _ := l.readVMs(ctx, host) // a host that is off has no primaries
		for _, st := range vms {
			if st.Speaker == host && st.Generation >= all[st.Pair].Generation {
				all[st.Pair] = st
			}
		}
	}
	return all
}

// AwaitSite returns when all VMs are protected at the same time, with the status of each.
func AwaitSite(ctx context.Context, l *Lab) (map[string]Status, error) {
	vms := ListVMs(l)
	for most, grownAt := 0, time.Now(); ; time.Sleep(500 * time.Millisecond) {
		all, count, why := ReadPrimaries(ctx, l), 0, ""
		for _, g := range vms {
			if st := all[g.Name]; st.Protected() {
				count++
			} else {
				why = g.Name + ": " + orNone(st.Reason)
			}
		}
		switch {
		case count == len(vms):
			return all, nil
		case count > most:
			most, grownAt = count, time.Now()
			l.progress(fmt.Sprintf("%d of %d VMs are protected", count, len(vms)))
		case ctx.Err() != nil || time.Since(grownAt) > client.Stretch(3*time.Minute):
			return nil, fmt.Errorf("only %d of %d VMs are protected; %s", count, len(vms), why)
		}
	}
}
