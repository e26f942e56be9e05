package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/internal/util/termsafe"
	"colod/internal/util/usertext"
)

func (c snapshotCommands) snapshotCommand() *cobra.Command {
	return group(&cobra.Command{
		Use:   "snapshot",
		Short: "Create, list, roll back or delete the snapshots of a VM",
		Long:  "A snapshot holds a VM's disks, and optionally its memory, as they were at one moment. It is stored on\nboth hosts, beside the disks, so it is not a backup.",
	}, c.snapshotCreateCommand(), c.snapshotListCommand(), c.rollbackCommand(), c.snapshotDeleteCommand(), c.cloneCommand())
}

// refuseVerbAsVM refuses a line such as "colod snapshot list monday" if a VM has the name of the
// verb. The line may then ask for a snapshot of that VM, and a script would not notice that it got
// none.
func (c snapshotCommands) refuseVerbAsVM(cmd *cobra.Command, args []string) error {
	verb := cmd.CalledAs()
	if len(args) > 1 || !c.hasVM(cmd.Context(), verb) {
		return nil
	}
	other := cmd.Name()
	if other == verb {
		other = cmd.Aliases[0]
	}
	return usageError(fmt.Errorf("%s is also the name of a VM. For a snapshot of that VM, use colod snapshot create %[1]s NAME. Otherwise write %s in place of %[1]s", verb, other))
}

func (c snapshotCommands) snapshotCreateCommand() *cobra.Command {
	var req api.SnapshotRequest
	cmd := &cobra.Command{
		Use:   "create VM [NAME]",
		Short: "Take a snapshot, also while the VM runs",
		Long: `Create saves the VM's disks as they are at one moment, on both hosts. The VM keeps running and stays
protected. With the guest agent, its file systems are frozen for that moment. Without it, the snapshot
is like a disk after a power failure.

With --memory, it saves the VM's memory as well. After a rollback, the VM then continues with its
programs running. The VM keeps running while its memory is saved, and is paused at the end, mostly
for less than a second. It is unprotected until it has been copied to the other host again.

A snapshot is kept until you delete it, and takes as much space as the data on the disks. With
--memory, the host also needs room for 1.25 times the VM's memory.
Ctrl-C ends the command, and leaves nothing behind.`,
		Example: "  colod snapshot create web1 before-update\n  colod snapshot create web1 before-update --memory\n  colod snapshot create web1",
		Args:    rangeArgs(1, 2),
		PreRunE: c.refuseVerbAsVM,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 2 {
				req.Name = args[1]
			}
			return c.takeSnapshot(cmd.Context(), args[0], req)
		},
		ValidArgsFunction: c.snapshotNames,
	}
	c.socketFlag(cmd)
	cmd.Flags().BoolVar(&req.Memory, "memory", false, "save the VM's memory as well; the VM is not protected meanwhile")
	cmd.Flags().BoolVar(&req.NoFreeze, "no-freeze", false, "do not freeze the VM's file systems")
	return cmd
}

func (c snapshotCommands) snapshotDeleteCommand() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:               "delete VM NAME",
		Short:             "Delete a snapshot from all hosts",
		Example:           "  colod snapshot delete web1 before-update",
		Args:              rangeArgs(2, 2),
		ValidArgsFunction: c.snapshotNames,
		RunE: func(cmd *cobra.Command, args []string) error {
			// A script has named the snapshot, and has nobody to ask.
			if keys, ok := cmd.InOrStdin().(io.Writer); ok && isTerminal(keys) && !c.json {
				warning := fmt.Sprintf("Snapshot %s of %s is deleted from all hosts, and cannot be brought back.", safe(args[1]), safe(args[0]))
				if err := c.confirm(cmd.Context(), cmd.InOrStdin(), warning, "delete", yes); err != nil {
					return err
				}
			}
			return c.deleteSnapshot(cmd.Context(), args)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask on a terminal")
	return cmd
}

// snapshotProgress shows how far colod is, unless JSON is wanted.
func (c *cli) snapshotProgress() (tell func(api.SnapshotProgress), end func()) {
	if c.json {
		return func(api.SnapshotProgress) {}, func() {}
	}
	bar := newProgress(c.err)
	return func(p api.SnapshotProgress) {
		if p.Total == 0 {
			bar.end()
			fmt.Fprintln(c.err, termsafe.Line(p.What))
			return
		}
		bar.show(p.What, float64(p.Done)/float64(p.Total), p.Total)
	}, bar.end
}

func (c snapshotCommands) takeSnapshot(ctx context.Context, vm string, req api.SnapshotRequest) error {
	ctx, stop := untilHangup(ctx)
	defer stop()
	if _, err := c.fetchStatus(ctx, nil); err != nil {
		return err
	}
	tell, end := c.snapshotProgress()
	s, err := c.client().TakeSnapshot(ctx, vm, req, tell)
	end()
	switch {
	case errors.Is(err, context.Canceled):
		return fmt.Errorf("snapshot of %s: interrupted; nothing is left of it", vm)
	case err != nil:
		return client.MarkUnreachable(fmt.Errorf("snapshot of %s: %w", vm, err))
	case c.json:
		c.printJSON(s)
		return nil
	}
	fmt.Fprintf(c.out, "%s: snapshot %s, %s, on %s\n", vm, safe(s.Name), usertext.FormatSize(uint64(s.Bytes)), safe(strings.Join(s.Nodes, " and ")))
	if s.Missing != "" {
		fmt.Fprintf(c.err, "not on the other host yet, colod tries again while the VM is protected: %s\n", termsafe.Foreign(s.Missing))
	}
	if !s.Frozen && !s.Memory { // with the memory, nothing is lost that was not written yet
		fmt.Fprintf(c.err, "not frozen: %s\n", termsafe.Foreign(s.Note))
	}
	return nil
}

func (c snapshotCommands) deleteSnapshot(ctx context.Context, args []string) error {
	if err := c.client().DeleteSnapshot(ctx, args[0], args[1]); err != nil {
		return client.MarkUnreachable(fmt.Errorf("delete snapshot %s of %s: %w", args[1], args[0], err))
	}
	if c.json {
		c.printJSON(struct{}{})
		return nil
	}
	fmt.Fprintf(c.out, "%s: snapshot %s was deleted\n", args[0], args[1])
	return nil
}

func (c snapshotCommands) snapshotListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list [VM]",
		Short:   "List the snapshots of a VM, or of all VMs",
		Long:    "List shows the snapshots of a VM, the oldest first, with their size and the hosts that have them.",
		Example: "  colod snapshot list web1\n  colod snapshot list web1 --json",
		Args:    rangeArgs(0, 1),
		PreRunE: c.refuseVerbAsVM,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), client.AnswerTimeout)
			defer cancel()
			if len(args) == 0 {
				vms, err := c.listSiteVMs(ctx)
				if err != nil {
					return err
				}
				if len(vms) != 1 {
					return c.listAllSnapshots(cmd.Context(), vms)
				}
				args = []string{vms[0].Status.Pair}
			}
			name := args[0]
			all, err := c.client().Snapshots(ctx, name)
			if err != nil {
				return client.ExplainTimeout(fmt.Errorf("list the snapshots of %s: %w", name, err))
			}
			if c.json {
				c.printJSON(all)
				return nil
			}
			return c.listSnapshots(name, all)
		},
	}
	c.socketFlag(cmd)
	return cmd
}

func (c snapshotCommands) listSnapshots(vm string, all []api.Snapshot) error {
	if len(all) == 0 {
		_, err := fmt.Fprintf(c.out, "%s has no snapshots\n", vm)
		return err
	}
	w := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, snapshotColumns)
	for _, s := range all {
		fmt.Fprintln(w, formatSnapshotRow(s))
	}
	return w.Flush()
}

// listAllSnapshots asks for each VM's details, which any host of the site can get.
func (c snapshotCommands) listAllSnapshots(ctx context.Context, vms []api.OverviewGuest) error {
	type listed struct {
		VM string `json:"pair"`
		api.Snapshot
	}
	return listForAllVMs(c.cli, vms, snapshotColumns, func(st *api.PairStatus) ([]api.Snapshot, error) {
		details, err := c.daemon().FetchDetails(ctx, st.Pair, st.Node)
		if err == nil && details.NoSnapshots != "" {
			err = errors.New(details.NoSnapshots)
		}
		return details.Snapshots, err
	}, func(vm string, s api.Snapshot) (any, string) { return listed{vm, s}, formatSnapshotRow(s) })
}

const snapshotColumns = "TIME\tNAME\tSIZE\tMEMORY\tHOSTS"

func formatSnapshotRow(s api.Snapshot) string {
	at, hosts := s.Time.Local().Format("2006-01-02 15:04:05"), strings.Join(s.Nodes, ", ")
	if s.Foreign {
		hosts += " (of a deleted VM with this name)"
	}
	memory := "no"
	if s.Memory {
		memory = "yes"
	}
	return strings.Join([]string{at, safe(s.Name), usertext.FormatSize(uint64(s.Bytes)), memory, safe(hosts)}, "\t")
}

func (c snapshotCommands) rollbackCommand() *cobra.Command {
	var yes bool
	var req api.RollbackRequest
	cmd := &cobra.Command{
		Use:     "rollback VM NAME",
		Aliases: []string{"revert"},
		Short:   "Roll a VM back to a snapshot",
		Long: `Rollback asks, shuts the VM down, gives it the disks of a snapshot, and starts it. A VM that was off
is started too. The replaced disks become a snapshot themselves, so you can undo the rollback.
A disk that was added after the snapshot keeps its content. The UEFI variables stay, unless the
snapshot has memory or undoes a restore.

If the snapshot has the VM's memory, the VM continues at the moment of the snapshot. That needs the
same disks and network cards, and no older major version of QEMU. With --boot, it boots from the
snapshot's disks instead.

Rollback refuses a block device, an image with a backing file, and an image that another VM needs.
If the other host takes over meanwhile, the VM keeps its disks, and you have to repeat the command.

The snapshot is copied first, while the VM runs, so the VM is only down for its shutdown and start.
Then colod protects it again.`,
		Example: "  colod snapshot rollback web1 before-update\n  colod snapshot rollback web1 before-update --yes --json\n  colod snapshot rollback web1 before-update --boot",
		Args:    rangeArgs(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, stop := untilHangup(cmd.Context())
			defer stop()
			vm, name := args[0], args[1]
			s, err := c.findSnapshot(ctx, vm, name)
			if err != nil {
				return err
			}
			warning := fmt.Sprintf("%s will be shut down, and gets its disks as they were on %s. What was written since is kept as a snapshot.",
				vm, s.Time.Local().Format("2006-01-02 at 15:04:05"))
			if err := c.confirm(cmd.Context(), cmd.InOrStdin(), warning, vm, yes); err != nil {
				return err
			}
			return c.rollback(ctx, vm, name, req)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().BoolVar(&req.Force, "force", false, "accept a snapshot of a deleted VM with the same name")
	cmd.Flags().BoolVar(&req.Boot, "boot", false, "boot the VM, also if the snapshot has its memory")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	cmd.ValidArgsFunction = c.snapshotNames
	return cmd
}

func (c snapshotCommands) findSnapshot(ctx context.Context, vm, name string) (*api.Snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, client.AnswerTimeout)
	defer cancel()
	all, err := c.client().Snapshots(ctx, vm)
	if err != nil {
		return nil, client.ExplainTimeout(fmt.Errorf("look for snapshot %s of %s: %w", name, vm, err))
	}
	if s := chooseSnapshot(all, name); s != nil {
		return s, nil
	}
	return nil, fmt.Errorf("%s has no snapshot %q; colod snapshot list %s shows its snapshots", vm, name, vm)
}

// chooseSnapshot returns the snapshot that the daemon uses for a name, or nil. Until the hosts have
// shared their snapshots, each can have its own of that name. The daemon then uses the primary's,
// which is the one with paths.
func chooseSnapshot(all []api.Snapshot, name string) (found *api.Snapshot) {
	for i, s := range all {
		if s.Name == name && (found == nil || len(s.Disks) > 0 && s.Disks[0].Path != "") {
			found = &all[i]
		}
	}
	return found
}

func (c snapshotCommands) rollback(ctx context.Context, vm, name string, req api.RollbackRequest) error {
	tell, end := c.snapshotProgress()
	kept, err := c.client().Rollback(ctx, vm, name, req, tell)
	end()
	switch {
	case errors.Is(err, context.Canceled):
		return fmt.Errorf("rollback of %s: interrupted; if the VM was being shut down already, colod carries on: see colod status", vm)
	case err != nil:
		return client.MarkUnreachable(fmt.Errorf("rollback of %s: %w", vm, err))
	case c.json:
		c.printJSON(kept)
		return nil
	}
	c.reportKill(vm, kept.Killed)
	if kept.Booted != "" {
		fmt.Fprintf(c.err, "the VM has booted, because it cannot continue with the memory of the snapshot: %s\n", termsafe.Foreign(kept.Booted))
	}
	_, err = fmt.Fprintf(c.out, "%s: the disks are those of snapshot %s; to undo this: colod snapshot rollback %s %s\n",
		vm, name, vm, safe(kept.Name))
	return err
}

// snapshotNames completes a VM and one of its snapshots.
func (c snapshotCommands) snapshotNames(cmd *cobra.Command, args []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
	if len(args) == 0 {
		return c.vmNames(cmd.Context(), begun), cobra.ShellCompDirectiveNoFileComp
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), 2*time.Second)
	defer cancel()
	all, err := c.client().Snapshots(ctx, args[0])
	if err != nil || len(args) > 1 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	var names []cobra.Completion
	for _, s := range all {
		if strings.HasPrefix(s.Name, begun) && termsafe.Line(s.Name) == s.Name {
			names = append(names, cobra.CompletionWithDesc(s.Name, s.Time.Local().Format("2006-01-02 15:04")))
		}
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}
