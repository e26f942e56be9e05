package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/backup"
	"colod/cmd/internal/admin/protect"
	"colod/cmd/internal/admin/restore"
	"colod/cmd/internal/admin/vmimport"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/internal/util/termsafe"
	"colod/internal/util/usertext"
)

func (c *cli) restoreCommand() *cobra.Command {
	r := &restoreUser{cli: c}
	cmd := &cobra.Command{
		Use:   "restore VM FILE",
		Short: "Restore a VM from a backup, also on new hosts",
		Long: `Restore checks a backup and all of its bases, says what it will do, and asks.
FILE is an image of colod backup, or its directory. Of a directory with several backups, the
newest is taken, whether it is a nightly one or was made on request.

If this host has the VM, it is shut down and starts with the disks and UEFI variables of
the backup. Its configuration stays. The replaced disks become a snapshot on both hosts, and
colod snapshot rollback returns to them. A disk that was added after the backup keeps its content.

If it has no such VM, as on new hosts, the VM is made from the description in the backup, with
its MAC addresses. Under a new name, it is on the bridge colod-test, which leads nowhere. That is
how to test a backup: docs/backups.md shows how to log in. --bridge names another bridge.
There the VM gets new MAC addresses if this site has the original.

--check changes nothing. It also works on a machine without colod's service.`,
		Example: `  colod restore web1 /backup/web1.qcow2 --check
  colod restore web1 /backup/web1.qcow2
  colod restore web1 /backup/web1 --yes     # the newest backup, nightly or requested`,
		Args: rangeArgs(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, stop := untilHangup(cmd.Context())
			defer stop()
			r.begin(cmd, args[0])
			r.path = args[1]
			err := r.job.Run(ctx, r.path)
			r.EndCopy()
			if err != nil {
				return client.MarkUnreachable(fmt.Errorf("restore %s: %w", args[0], err))
			}
			return nil
		},
		ValidArgsFunction: func(cmd *cobra.Command, args []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveDefault
			}
			return c.vmNames(cmd.Context(), begun), cobra.ShellCompDirectiveNoFileComp
		},
	}
	c.socketFlag(cmd)
	f := cmd.Flags()
	f.BoolVar(&r.o.Check, "check", false, "only check the backup, and say what would happen")
	f.BoolVarP(&r.yes, "yes", "y", false, "do not ask")
	f.BoolVar(&r.o.Force, "force", false, "restore a backup that is damaged, or that is of another VM")
	f.StringVar(&r.o.With, "with", "", "for a new VM: host that gets the copy, if there are several")
	f.StringVar(&r.o.Bridge, "bridge", "", "for a new VM: its bridge; one for each network card: br0,br1 (default: as in the backup, or colod-test under a new name)")
	f.StringVar(&r.o.To, "to", vmimport.ImagesDir, "for a new VM: directory for its disks, on both hosts")
	f.StringVar(&r.o.Config, "config", defaultConfig, "for a new VM: this host's configuration file")
	return cmd
}

// restoreUser shows a restore on the terminal, or as one JSON object.
type restoreUser struct {
	*cli
	protect.Reporter
	cmd         *cobra.Command
	o           restore.Options
	yes         bool
	path        string // as the user has named the backup
	job         *restore.Job
	bar         *progress
	steps       *protectReporter
	exchange    func(api.SnapshotProgress)
	endExchange func()
}

// begin makes the job for the VM with this name, and what shows its progress.
func (r *restoreUser) begin(cmd *cobra.Command, name string) {
	steps := &cli{out: io.Discard, err: r.err} // with --json the answer is one object
	if r.json {
		steps.err = io.Discard
	}
	r.cmd, r.bar, r.o.Daemon = cmd, newProgress(r.err), r.daemon()
	r.steps = &protectReporter{cli: steps, bar: r.bar}
	r.Reporter = r.steps
	r.exchange, r.endExchange = r.snapshotProgress()
	r.job = restore.NewJob(name, r.o, r)
}

func (r *restoreUser) ShowDisk(doing string, d *backup.Disk, done int64) {
	if !r.json {
		r.bar.show(doing+" "+d.Path, float64(done)/float64(d.Size), d.Size)
	}
}

func (r *restoreUser) ShowExchange(p api.SnapshotProgress) { r.exchange(p) }

func (r *restoreUser) EndCopy() {
	r.bar.end()
	r.endExchange()
}

func (r *restoreUser) ConfirmPlan(ctx context.Context, plan string) error {
	switch {
	case !r.json:
		r.showPlan(plan)
	case r.o.Check:
		r.printJSON(r.job.Result)
	}
	if r.o.Check {
		return nil
	}
	return r.confirm(ctx, r.cmd.InOrStdin(), "", r.job.VM, r.yes)
}

func (r *restoreUser) showPlan(plan string) {
	b := r.job.Backup
	var which string
	if b.IsChosen {
		which = ", the newest for " + termsafe.Line(r.path)
	}
	fmt.Fprintf(r.out, "Backup of %s as of %s%s\n", safe(cmp.Or(b.VM, "an unnamed VM")), b.Time.Local().Format("2006-01-02 15:04:05"), which)
	for _, d := range b.Disks {
		verdict := "not verified"
		if d.Verified {
			verdict = "checksum correct"
		}
		fmt.Fprintf(r.out, "  disk %d: %s, %s with %s of data, %s\n",
			max(d.Disk, 0), termsafe.Line(d.Path), usertext.FormatSize(uint64(d.Size)), usertext.FormatSize(uint64(d.Bytes)), verdict)
		for _, base := range d.Bases {
			fmt.Fprintf(r.out, "    based on %s\n", termsafe.Line(base))
		}
	}
	for _, note := range r.job.Notes {
		fmt.Fprintf(r.out, "Note: %s\n", termsafe.Line(note))
	}
	if r.o.Check {
		plan = "Nothing is changed now. Without --check:\n" + plan
	}
	fmt.Fprint(r.out, termsafe.Text(plan))
}

func (r *restoreUser) AwaitProtection(ctx context.Context, hosts *protect.Installer) error {
	return r.steps.awaitProtection(ctx, hosts, 0)
}

func (r *restoreUser) ProtectImage(image *protect.Source, o protect.Options) error {
	if !r.json {
		fmt.Fprintf(r.err, "Note: %s\n", strings.Join(r.job.Notes, "\nNote: "))
	}
	return r.protectVM(r.cmd, image, protectOptions{Options: o, yes: r.yes})
}

func (r *restoreUser) ShowOutcome(text string) error {
	if replaced := r.job.Replaced; replaced != nil {
		r.reportKill(r.job.VM, replaced.Killed)
	}
	if r.json {
		r.printJSON(r.job.Result)
		return nil
	}
	_, err := fmt.Fprintf(r.out, "%s: %s\n", r.job.VM, text)
	return err
}
