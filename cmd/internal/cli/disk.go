package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/protect"
	"colod/cmd/internal/cli/display"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/internal/util/termsafe"
)

func (c *cli) diskCommand() *cobra.Command {
	return group(&cobra.Command{Use: "disk", Short: "List, add, enlarge, remove, verify or repair the disks of a VM"},
		c.diskListCommand(), c.diskAddCommand(), c.diskResizeCommand(), c.diskRemoveCommand(), c.diskVerifyCommand(), c.diskRepairCommand(), c.diskChooseCommand())
}

func (c *cli) diskListCommand() *cobra.Command {
	var here bool
	var file string
	cmd := &cobra.Command{
		Use: "list [VM]", Short: "List the disks of a VM, and the images that colod keeps for you to decide on",
		Example: "  colod disk list web1\n  colod disk list --here", Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if here && len(args) > 0 {
				return usageError(errors.New("--here lists the data of all VMs, so name none"))
			} else if here {
				return c.listHostInventory(file)
			}
			name, err := c.oneVM(cmd.Context(), args)
			if err != nil {
				return err
			}
			vm, err := c.fetchOverview(cmd.Context(), name)
			if err != nil {
				return err
			}
			disks := listDisks(vm)
			if c.json {
				c.printJSON(disks)
				return nil
			}
			w := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
			fmt.Fprintln(w, "DISK\tSIZE\tKIND\tIMAGE")
			for n, d := range disks {
				fmt.Fprintf(w, "%d\t%s\t%s\t%s\n", n, config.Size(d.Size), safe(d.Kind), safe(d.Path))
			}
			for n := range len(disks) + len(vm.Status.Pending) {
				path, size := findPending(vm, n, "path"), findPending(vm, n, "size")
				if path != "" && n >= len(disks) {
					fmt.Fprintf(w, "%d\t%s\tpending\t%s (from the VM's next start)\n", n, safe(size), safe(path))
				} else if path != "" {
					defer fmt.Fprintf(c.out, "Disk %d changes at the VM's next start: %s\n", n, safe(path))
				}
			}
			defer printOnOneHost(c.out, vm.OnOneHost)
			defer printKept(c.out, name, vm.Kept)
			return w.Flush()
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().BoolVar(&here, "here", false, "list the data of all VMs that only this host may have; needs no daemon")
	cmd.Flags().StringVar(&file, "config", defaultConfig, "with --here: this host's configuration file")
	return cmd
}

// findPending returns the value that a key of a disk gets at the VM's next start, or "".
func findPending(vm *api.OverviewGuest, disk int, key string) string {
	for _, setting := range vm.Status.Pending {
		if value, is := strings.CutPrefix(setting, fmt.Sprintf("disks[%d].%s=", disk, key)); is {
			return value
		}
	}
	return ""
}

func (c *cli) diskAddCommand() *cobra.Command {
	var restart bool
	cmd := &cobra.Command{
		Use:   "add VM SIZE",
		Short: "Give a VM another disk",
		Long: `Add gives a VM an empty disk after its others, on all hosts. The VM gets it at its next start.
--restart shuts it down and starts it now. The image is a qcow2 file next to the first one, and
takes space only as it is written, so it may be larger than the free space. A rollback to an
earlier snapshot leaves the new disk as it is.`,
		Example: "  colod disk add web1 1G --restart",
		Args:    rangeArgs(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.changeSite(cmd.Context(), api.SiteChange{Pair: args[0], AddDisk: args[1]}, restart)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().BoolVar(&restart, "restart", false, "shut a running VM down and start it again")
	return cmd
}

func (c *cli) diskRemoveCommand() *cobra.Command {
	var restart bool
	var disk int
	cmd := &cobra.Command{
		Use:   "remove VM --disk NUMBER",
		Short: "Take the last disk from a VM, and keep its image",
		Long: `Remove takes the last disk from a VM on all hosts, at the VM's next start. --restart shuts it down and
starts it now. Take the disk out of the VM's /etc/fstab first. The images stay, and the command names them.`,
		Example: "  colod disk remove web1 --disk 1 --restart",
		Args:    rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("disk") {
				return usageError(errors.New("name the disk with --disk, counted from 0"))
			}
			return c.changeSite(cmd.Context(), api.SiteChange{Pair: args[0], RemoveDisk: &disk}, restart)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().IntVar(&disk, "disk", 0, "number of the disk, from 0")
	cmd.Flags().BoolVar(&restart, "restart", false, "shut a running VM down and start it again")
	return cmd
}

func (c *cli) diskResizeCommand() *cobra.Command {
	timeout, disk, thin := 2*time.Minute, 0, false
	cmd := &cobra.Command{
		Use:   "resize [VM [SIZE]]",
		Short: "Enlarge a disk while the VM runs",
		Long: `Resize gives a disk a larger size on all hosts, also while one of them is off. SIZE is the new size,
such as 40G, or what to add, such as +10G. The VM is paused for about a tenth of a second, and is
unprotected until its secondary has a new copy. Enlarge the file system in the VM afterwards.

A disk cannot be made smaller, so a size beyond the free space of a host needs --thin. If the
resize has failed on every host, you can still set a smaller size.

Without a size, the disks of an unprotected VM get the sizes of this host's configuration at once.`,
		Example: "  colod disk resize web1 4G\n  colod disk resize web1 2G --disk 1",
		Args:    rangeArgs(0, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			if len(args) < 2 {
				return c.resizeDisks(ctx, args, timeout)
			}
			key := "size"
			if cmd.Flags().Changed("disk") {
				key = fmt.Sprintf("disks[%d].size", disk)
			}
			return c.enlargeDisk(ctx, api.SiteChange{Pair: args[0], Set: map[string]string{key: args[1]}, Thin: thin}, timeout)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().DurationVar(&timeout, "timeout", timeout, "how long to wait for the outcome")
	cmd.Flags().IntVar(&disk, "disk", 0, "number of the disk, from 0, if the VM has several")
	cmd.Flags().BoolVar(&thin, "thin", false, "allow a size beyond the free space")
	return cmd
}

// enlargeDisk changes a disk's size in the site, and waits until a running VM has it.
func (c *cli) enlargeDisk(ctx context.Context, change api.SiteChange, timeout time.Duration) error {
	name := change.Pair
	answer, err := c.sendChange(ctx, change)
	if err != nil {
		return explainDiskChoice(ctx, c.daemon(), change, err)
	}
	c.showChange(answer)
	waits := answer.Changed[0].Pending || slices.ContainsFunc(answer.Hosts, func(h api.SiteHost) bool { return len(h.Open) > 0 })
	enlarged := false
	for last := errors.New("colod does not answer"); !waits && !enlarged; {
		st, err := c.fetchStatus(ctx, []string{name})
		if err == nil && st.Pairs[0].Speaker == "" && st.Pairs[0].State != pair.Idle.String() {
			break
		}
		// This succeeds while no other host gets a copy, and once the copy has enlarged the disks.
		if err = c.daemon().Call(ctx, http.MethodPost, "/v1/pairs/"+url.PathEscape(name)+"/disks/resize?poll=true", nil, new(any)); ctx.Err() == nil {
			enlarged, last = err == nil, err
		}
		if errors.Is(err, api.ErrLostContact) {
			return fmt.Errorf("the size is set, but the VM may not have it yet: %w", api.ErrLostContact)
		}
		if !enlarged && protect.WaitForPoll(ctx) != nil {
			return fmt.Errorf("the size is set, but the VM does not have it after %s: %w", timeout, last)
		}
	}
	switch {
	case c.json:
		c.printJSON(struct {
			*api.SiteAnswer
			Enlarged bool `json:"enlarged"`
		}{answer, enlarged})
	case enlarged:
		fmt.Fprintf(c.out, "%s has the larger disk; enlarge the file system in the VM\n", termsafe.Line(name))
	}
	return nil
}

func (c *cli) resizeDisks(ctx context.Context, args []string, timeout time.Duration) error {
	name, err := c.oneVM(ctx, args)
	if err != nil {
		return err
	}
	all, err := c.client().ResizeDisks(ctx, name)
	if err != nil {
		return unfinished(err, "enlarge the disks of "+name, timeout)
	}
	if c.json {
		c.printJSON(all)
		return nil
	}
	for _, d := range all {
		fmt.Fprintf(c.out, "%s: disk %d was enlarged from %s to %s\n", name, d.Disk, config.Size(d.From), config.Size(d.To))
	}
	if len(all) == 0 {
		fmt.Fprintf(c.out, "%s: all disks have their configured sizes\n", name)
	}
	return nil
}

// explainDiskChoice replaces the refusal of a new size if the change names none of the VM's disks.
func explainDiskChoice(ctx context.Context, socket client.Socket, change api.SiteChange, refusal error) error {
	if api.CodeOf(refusal) != api.CodeWrongChange {
		return refusal
	}
	site, err := socket.FetchOverview(ctx)
	if err != nil {
		return refusal
	}
	vm, err := display.FindVM(site, change.Pair)
	if err != nil || vm.Machine == nil || slices.ContainsFunc(vm.Status.Pending, func(s string) bool { return strings.HasPrefix(s, "disks[") }) {
		return refusal // the number of its disks is not known
	}
	count := len(vm.Machine.Disks)
	_, isUnnumbered := change.Set["size"]
	if isUnnumbered && count > 1 {
		return usageError(fmt.Errorf("%s has several disks: choose one with --disk, from 0", change.Pair))
	}
	for i := range count {
		if _, isNamed := change.Set[fmt.Sprintf("disks[%d].size", i)]; isNamed || isUnnumbered {
			return refusal
		}
	}
	return usageError(fmt.Errorf("%s has no such disk; colod disk add gives it one", change.Pair))
}
