package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/internal/admin/daemon"
	"colod/internal/util/bytesize"
	"colod/internal/util/termsafe"
)

func (c *cli) snapshotCommand() *cobra.Command {
	var req api.SnapshotRequest
	var remove bool
	cmd := &cobra.Command{
		Use:   "snapshot PAIR [NAME]",
		Short: "Save what a guest's disks and memory hold, to go back to it later",
		Long: `Snapshot saves what the guest's disks hold at one moment, on both nodes. The guest keeps running and stays protected.
If it has an agent, its file systems are frozen for that moment. Without one, the snapshot is like a disk after a power failure.

With --memory, it saves the guest's memory as well. After a rollback, the guest continues at that moment, with its programs running. The guest
keeps running while its memory is saved, but it is not protected until the memory has been written to the disk and the guest copied to the other
node again. At the end it is paused for a moment, mostly less than a second.

colod rollback sets the guest back to a snapshot, and colod snapshots lists them. A snapshot is kept until it is deleted (--delete), and
takes as much space as the data on the disks.

Ctrl-C ends it, and leaves nothing.`,
		Example: "  colod snapshot web1 before-update\n  colod snapshot web1 before-update --memory\n  colod snapshot web1\n  colod snapshot web1 before-update --delete",
		Args:    rangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 2 {
				req.Name = args[1]
			}
			if remove {
				return c.deleteSnapshot(cmd.Context(), args)
			}
			return c.takeSnapshot(cmd.Context(), args[0], req)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().BoolVar(&remove, "delete", false, "delete the snapshot from all nodes")
	cmd.Flags().BoolVar(&req.Memory, "memory", false, "save the guest's memory as well; the guest is not protected meanwhile")
	cmd.Flags().BoolVar(&req.NoFreeze, "no-freeze", false, "do not freeze the guest's file systems")
	cmd.ValidArgsFunction = c.snapshotNames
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

func (c *cli) takeSnapshot(ctx context.Context, pair string, req api.SnapshotRequest) error {
	ctx, stop := untilHangup(ctx)
	defer stop()
	if _, err := c.fetchStatus(ctx, nil); err != nil {
		return err
	}
	tell, end := c.snapshotProgress()
	s, err := c.client().TakeSnapshot(ctx, pair, req, tell)
	end()
	switch {
	case errors.Is(err, context.Canceled):
		return fmt.Errorf("snapshot of %s: interrupted; nothing is left of it", pair)
	case err != nil:
		return daemon.MarkUnreachable(fmt.Errorf("snapshot of %s: %w", pair, err))
	case c.json:
		c.printJSON(s)
		return nil
	}
	fmt.Fprintf(c.out, "%s: snapshot %s, %s, on %s\n", pair, safe(s.Name), bytesize.Format(uint64(s.Bytes)), safe(strings.Join(s.Nodes, " and ")))
	if s.Missing != "" {
		fmt.Fprintf(c.err, "not on the other node yet, colod tries again while the guest is protected: %s\n", termsafe.Foreign(s.Missing))
	}
	if !s.Frozen && !s.Memory { // with the memory, nothing is lost that was not written yet
		fmt.Fprintf(c.err, "not frozen: %s\n", termsafe.Foreign(s.Note))
	}
	return nil
}

func (c *cli) deleteSnapshot(ctx context.Context, args []string) error {
	if len(args) != 2 {
		return usageError(errors.New("name the snapshot that is to be deleted; colod snapshots lists them"))
	}
	if err := c.client().DeleteSnapshot(ctx, args[0], args[1]); err != nil {
		return daemon.MarkUnreachable(fmt.Errorf("delete snapshot %s of %s: %w", args[1], args[0], err))
	}
	if c.json {
		c.printJSON(struct{}{})
		return nil
	}
	fmt.Fprintf(c.out, "%s: snapshot %s was deleted\n", args[0], args[1])
	return nil
}

func (c *cli) snapshotsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "snapshots [PAIR]",
		Short:   "List the snapshots of a guest",
		Long:    "Snapshots lists the snapshots of a guest, the oldest first, with their size and the nodes that have them.",
		Example: "  colod snapshots web1\n  colod snapshots web1 --json",
		Args:    rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), daemon.AnswerTimeout)
			defer cancel()
			name, err := c.onePair(ctx, args)
			if err != nil {
				return err
			}
			all, err := c.client().Snapshots(ctx, name)
			if err != nil {
				return daemon.ExplainTimeout(fmt.Errorf("list the snapshots of %s: %w", name, err))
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

func (c *cli) listSnapshots(pair string, all []api.Snapshot) error {
	if len(all) == 0 {
		_, err := fmt.Fprintf(c.out, "%s has no snapshots\n", pair)
		return err
	}
	w := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "TIME\tNAME\tSIZE\tMEMORY\tNODES")
	for _, s := range all {
		at, nodes := s.Time.Local().Format("2006-01-02 15:04:05"), strings.Join(s.Nodes, ", ")
		if s.Foreign {
			nodes += " (of a deleted VM with this name)"
		}
		memory := "no"
		if s.Memory {
			memory = "yes"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", at, safe(s.Name), bytesize.Format(uint64(s.Bytes)), memory, safe(nodes))
	}
	return w.Flush()
}

func (c *cli) rollbackCommand() *cobra.Command {
	var yes bool
	var req api.RollbackRequest
	cmd := &cobra.Command{
		Use:   "rollback PAIR NAME",
		Short: "Set a guest back to a snapshot",
		Long: `Rollback shuts the guest down, gives it the disks of a snapshot, and starts it. All that was written to its disks since the
snapshot is gone from the guest. Nothing is lost: the replaced disks become a snapshot themselves, and colod rollback returns to them.

If the snapshot has the guest's memory, the guest does not boot, but continues at the moment of the snapshot. With --boot, it boots from the disks of
the snapshot.

The snapshot is copied first, while the guest runs. So the guest is only away for its shutdown and start. Then colod protects it again.
A guest that was shut down is started as well.`,
		Example: "  colod rollback web1 before-update\n  colod rollback web1 before-update --yes --json\n  colod rollback web1 before-update --boot",
		Args:    rangeArgs(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, stop := untilHangup(cmd.Context())
			defer stop()
			pair, name := args[0], args[1]
			s, err := c.findSnapshot(ctx, pair, name)
			if err != nil {
				return err
			}
			warning := fmt.Sprintf("%s will be shut down, and gets its disks as they were on %s. What was written since is kept as a snapshot.",
				pair, s.Time.Local().Format("2006-01-02 at 15:04:05"))
			if err := c.confirm(cmd.Context(), cmd.InOrStdin(), warning, pair, yes); err != nil {
				return err
			}
			return c.rollback(ctx, pair, name, req)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().BoolVar(&req.Force, "force", false, "accept a snapshot of a deleted VM with the same name")
	cmd.Flags().BoolVar(&req.Boot, "boot", false, "boot the guest, also if the snapshot has its memory")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask")
	cmd.ValidArgsFunction = c.snapshotNames
	return cmd
}

func (c *cli) findSnapshot(ctx context.Context, pair, name string) (*api.Snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, daemon.AnswerTimeout)
	defer cancel()
	all, err := c.client().Snapshots(ctx, pair)
	if err != nil {
		return nil, daemon.ExplainTimeout(fmt.Errorf("look for snapshot %s of %s: %w", name, pair, err))
	}
	for i := range all {
		if all[i].Name == name {
			return &all[i], nil
		}
	}
	return nil, fmt.Errorf("%s has no snapshot %q; colod snapshots %s lists what there is", pair, name, pair)
}

func (c *cli) rollback(ctx context.Context, pair, name string, req api.RollbackRequest) error {
	tell, end := c.snapshotProgress()
	kept, err := c.client().Rollback(ctx, pair, name, req, tell)
	end()
	switch {
	case errors.Is(err, context.Canceled):
		return fmt.Errorf("rollback of %s: interrupted; if the guest was being shut down already, colod carries on: see colod status", pair)
	case err != nil:
		return daemon.MarkUnreachable(fmt.Errorf("rollback of %s: %w", pair, err))
	case c.json:
		c.printJSON(kept)
		return nil
	}
	c.reportKill(pair, kept.Killed)
	if kept.Booted != "" {
		fmt.Fprintf(c.err, "the guest has booted, because it cannot continue with the memory of the snapshot: %s\n", termsafe.Foreign(kept.Booted))
	}
	_, err = fmt.Fprintf(c.out, "%s: the disks are those of snapshot %s; to undo this: colod rollback %s %s\n",
		pair, name, pair, safe(kept.Name))
	return err
}

// snapshotNames completes a pair and one of its snapshots.
func (c *cli) snapshotNames(cmd *cobra.Command, args []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
	if len(args) == 0 {
		return c.pairNames(cmd.Context(), begun), cobra.ShellCompDirectiveNoFileComp
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), daemon.AnswerTimeout/5)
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
