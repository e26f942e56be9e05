package cli

import (
	"fmt"
	"io"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/driver/storage"
	"colod/coordinator/site"
	"colod/internal/util/usertext"
)

// This file prints the part of colod disk list about data that a person must decide on. A kept
// image is a file that may hold data which the VM's present disk lacks (api.KeptImage). Other data
// is listed if only one host may have it.

// listedDisk is a disk in the output of colod disk list.
type listedDisk struct {
	api.MachineDisk
	Kept      []api.KeptImage `json:"kept,omitempty"`
	OnOneHost []api.KeptImage `json:"on_one_host,omitempty"`
}

// listDisks returns the disks of a VM with their kept images. Scripts count the disks, so images of
// a disk that was removed stand with the last one.
func listDisks(vm *api.OverviewGuest) []listedDisk {
	disks := []listedDisk{}
	for _, d := range vm.Machine.Disks {
		disks = append(disks, listedDisk{MachineDisk: d})
	}
	for _, k := range vm.Kept {
		if n := min(k.Disk, len(disks)-1); n >= 0 {
			disks[n].Kept = append(disks[n].Kept, k)
		}
	}
	for _, k := range vm.OnOneHost {
		if n := min(k.Disk, len(disks)-1); n >= 0 {
			disks[n].OnOneHost = append(disks[n].OnOneHost, k)
		}
	}
	return disks
}

// listHostInventory prints what only this host may have, or nothing. The package's removal and the
// playbooks show that text.
func (c *cli) listHostInventory(file string) error {
	cfg, err := site.LoadConfig(file)
	if err != nil {
		return usageError(err)
	}
	all := append([]api.KeptImage{}, storage.ListHostInventory(cfg)...)
	if c.json {
		c.printJSON(all)
		return nil
	}
	for _, k := range all {
		fmt.Fprintf(c.out, "Only this host may have %s: %s.\n", safe(k.Path), safe(k.Reason))
	}
	return nil
}

// printOnOneHost lists the data besides kept images that only one host may have.
func printOnOneHost(w io.Writer, all []api.KeptImage) {
	if len(all) > 0 {
		fmt.Fprintln(w, "\nData that only one host may have:")
	}
	for _, k := range all {
		fmt.Fprintf(w, "  %s on host %s: %s\n", safe(k.Path), safe(k.Host), safe(k.Reason))
	}
}

func printKept(w io.Writer, name string, all []api.KeptImage) {
	for _, k := range all {
		path := usertext.QuoteWord(safe(k.Path))
		fmt.Fprintf(w, "\nHost %s keeps an image of disk %d, last written on %s, because %s.\n",
			safe(k.Host), k.Disk, k.Written.Local().Format(time.DateTime), safe(k.Reason))
		fmt.Fprintf(w, "  To delete it, run there:  rm %s\n", path)
		fmt.Fprintf(w, "  To use it, run there:     colod shutdown %[1]s && mv --backup=numbered %[2]s %[3]s && colod start %[1]s --force\n",
			safe(name), path, usertext.QuoteWord(safe(k.Image)))
	}
	if len(all) > 0 {
		fmt.Fprintln(w, "\ncolod never deletes a kept image. If you use one, the other host keeps the VM's present disks in the same way.")
		fmt.Fprintln(w, "The image that it replaces stays as IMAGE.~1~, or with a higher number, until you delete it.")
	}
}
