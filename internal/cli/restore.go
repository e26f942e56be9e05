package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/internal/admin/backup"
	"colod/internal/admin/daemon"
	"colod/internal/admin/exitcode"
	"colod/internal/admin/vmimport"
	"colod/internal/util/bytesize"
	"colod/internal/util/termsafe"
)

// restoreResult is what colod restore answers with --json.
type restoreResult struct {
	Pair     string         `json:"pair"`
	Backup   *backup.Backup `json:"backup"`
	Notes    []string       `json:"notes"`
	New      bool           `json:"new"`                // this node did not have the pair
	Config   string         `json:"config,omitempty"`   // its entry for colod.yaml, if it is new
	Restored bool           `json:"restored"`           // false with --check
	Replaced *api.Snapshot  `json:"replaced,omitempty"` // the disks that the guest had before
}

// restore is one run of colod restore.
type restore struct {
	*cli
	restoreResult
	o     protectOptions
	force bool
	bar   *progress
}

func (c *cli) restoreCommand() *cobra.Command {
	r := &restore{cli: c}
	cmd := &cobra.Command{
		Use:   "restore PAIR FILE",
		Short: "Restore a guest from a backup, also on new hosts",
		Long: `Restore checks a backup and all of its bases, says what it will do, and asks.
FILE is an image of colod backup, or its directory. Of a series, the newest backup is taken.

If this node has the pair, the guest is shut down and starts with the disks and UEFI variables of
the backup. Its configuration stays. The replaced disks become a snapshot on both nodes, and
colod rollback returns to them.

If it has no such pair, as on new hosts, the guest is made from the description in the backup, with
its MAC addresses. colod changes the configuration of the other node over ssh.

--check changes nothing. It also works on a machine without colod's service.`,
		Example: `  colod restore web1 /backup/web1.qcow2 --check
  colod restore web1 /backup/web1.qcow2
  colod restore web1 /backup/web1 --yes     # the newest backup of a series`,
		Args: rangeArgs(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, stop := untilHangup(cmd.Context())
			defer stop()
			r.Pair, r.Notes, r.bar = args[0], []string{}, newProgress(c.err)
			r.o.Daemon = c.daemon()
			err := r.run(ctx, cmd, args[1])
			r.bar.end()
			if err != nil {
				return daemon.MarkUnreachable(fmt.Errorf("restore %s: %w", r.Pair, err))
			}
			return nil
		},
		ValidArgsFunction: func(cmd *cobra.Command, args []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveDefault
			}
			return c.pairNames(cmd.Context(), begun), cobra.ShellCompDirectiveNoFileComp
		},
	}
	c.socketFlag(cmd)
	f := cmd.Flags()
	f.BoolVar(&r.o.Check, "check", false, "only check the backup, and say what would happen")
	f.BoolVar(&r.o.yes, "yes", false, "do not ask")
	f.BoolVar(&r.force, "force", false, "restore a backup that is damaged, or that is of another guest")
	f.StringVar(&r.o.With, "with", "", "for a new pair: node that gets the copy, if there are several")
	f.StringVar(&r.o.SSH, "ssh", "", "for a new pair: the other node's host, as ssh knows it (default: the node's name, then its address)")
	f.StringVar(&r.o.Bridge, "bridge", "", "for a new pair: its bridge; one for each network card: br0,br1 (default: as in the backup)")
	f.StringVar(&r.o.To, "to", vmimport.ImagesDir, "for a new pair: directory for its disks, on both hosts")
	f.StringVar(&r.o.Config, "config", defaultConfig, "for a new pair: configuration file that gets it")
	return cmd
}

// unchanged is the error of a restore that has ended before it changed anything.
func unchanged(err error) error {
	if errors.Is(err, context.Canceled) {
		err = exitcode.ErrInterrupted
	}
	return fmt.Errorf("nothing was changed: %w", err)
}

func (r *restore) run(ctx context.Context, cmd *cobra.Command, path string) (err error) {
	if r.Backup, err = backup.Open(path, r.Pair); err != nil {
		return unchanged(err)
	}
	st, err := r.fetchStatus(ctx, nil)
	if r.o.Check && errors.Is(err, api.ErrUnreachable) {
		r.note("colod does not run here, so only the backup was checked")
		if err := r.checkBackup(ctx); err != nil {
			return err
		}
		return r.confirmPlan(cmd, "")
	}
	if err != nil {
		return unchanged(err)
	}
	if r.New = !slices.ContainsFunc(st.Pairs, func(p api.PairStatus) bool { return p.Pair == r.Pair }); r.New {
		return r.restoreNew(ctx, cmd)
	}
	return r.restoreExisting(ctx, cmd)
}

func (r *restore) note(format string, a ...any) { r.Notes = append(r.Notes, fmt.Sprintf(format, a...)) }

func (r *restore) progress(doing string) func(*backup.Disk, int64) {
	return func(d *backup.Disk, done int64) {
		if !r.json {
			r.bar.show(doing+" "+d.Path, float64(done)/float64(d.Size), d.Size)
		}
	}
}

// checkBackup reads all of it.
func (r *restore) checkBackup(ctx context.Context) error {
	err := r.Backup.Check(ctx, r.progress("checking"))
	r.bar.end()
	switch damaged := errors.As(err, new(backup.DamageError)); {
	case damaged && r.force:
		r.note("the guest may get wrong data: %v", err)
	case damaged:
		return unchanged(fmt.Errorf("%w; choose another backup, or restore what can be read with --force", err))
	case err != nil:
		return unchanged(err)
	case !r.Backup.Disks[0].Verified:
		r.note("the backup is of an older release and has no checksums: only its structure was checked")
	}
	return nil
}

// refuseChecked is the error of hosts that cannot take a backup which checkBackup has accepted.
func (r *restore) refuseChecked(err error) error {
	if r.o.Check && !r.force && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("the backup has passed its check, but cannot be restored now: %w", err)
	}
	return unchanged(err)
}

// confirmPlan shows the backup and what will happen. Unless it is only a check, it asks.
func (r *restore) confirmPlan(cmd *cobra.Command, plan string) error {
	if r.json && r.o.Check {
		r.printJSON(r.restoreResult)
	}
	if !r.json {
		fmt.Fprintf(r.out, "Backup of %s as of %s\n", safe(r.backupOf()), r.Backup.Time.Local().Format("2006-01-02 15:04:05"))
		for _, d := range r.Backup.Disks {
			verdict := "not verified"
			if d.Verified {
				verdict = "checksum correct"
			}
			fmt.Fprintf(r.out, "  disk %d: %s, %s with %s of data, %s\n",
				max(d.Disk, 0), termsafe.Line(d.Path), bytesize.Format(uint64(d.Size)), bytesize.Format(uint64(d.Bytes)), verdict)
			for _, base := range d.Bases {
				fmt.Fprintf(r.out, "    based on %s\n", termsafe.Line(base))
			}
		}
		for _, note := range r.Notes {
			fmt.Fprintf(r.out, "Note: %s\n", termsafe.Line(note))
		}
		if r.o.Check {
			plan = "Nothing is changed now. Without --check:\n" + plan
		}
		fmt.Fprint(r.out, termsafe.Text(plan))
	}
	if r.o.Check {
		return nil
	}
	return r.confirm(cmd.Context(), cmd.InOrStdin(), "", r.Pair, r.o.yes)
}

func (r *restore) backupOf() string {
	if r.Backup.Pair == "" {
		return "an unnamed guest"
	}
	return r.Backup.Pair
}

// restoreExisting has the primary's node exchange the guest's disks, as in a rollback.
func (r *restore) restoreExisting(ctx context.Context, cmd *cobra.Command) error {
	if of := r.Backup.Pair; of != "" && of != r.Pair && !r.force {
		return unchanged(fmt.Errorf("this is a backup of %s; if %s is to get its disks, add --force", safe(of), r.Pair))
	}
	// The first question spares the reading of a backup that does not fit. The second knows its size.
	// A check is to tell of the backup in any case.
	if _, err := r.client().CheckRestore(ctx, r.Pair, r.Backup.Request()); err != nil && !r.o.Check {
		return unchanged(err)
	}
	if err := r.checkBackup(ctx); err != nil {
		return err
	}
	present, err := r.client().CheckRestore(ctx, r.Pair, r.Backup.Request())
	if err != nil {
		return r.refuseChecked(err)
	}
	if differs := differences(r.Backup.Machine, present); len(differs) > 0 {
		r.note("the guest keeps its present configuration; the backup has %s", strings.Join(differs, ", "))
	}
	plan := r.Pair + " will be shut down, and starts with these disks. Its present disks are kept as a snapshot.\n"
	if err := r.confirmPlan(cmd, plan); err != nil || r.o.Check {
		return err
	}
	tell, end := r.snapshotProgress()
	r.Replaced, err = r.client().Restore(ctx, r.Pair, r.Backup.Request(), func(w io.Writer) error {
		defer r.bar.end()
		return r.Backup.Send(ctx, w, r.progress("sending"))
	}, tell)
	end()
	switch {
	case errors.Is(err, context.Canceled):
		return errors.New("interrupted; if the guest was being shut down already, colod completes the restore: see colod status")
	case err != nil:
		return err
	}
	return r.finish(fmt.Sprintf("the disks are those of the backup; to undo this: colod rollback %s %s", r.Pair, safe(r.Replaced.Name)))
}

func (r *restore) finish(text string) error {
	if r.Restored = true; r.json {
		r.printJSON(r.restoreResult)
		return nil
	}
	_, err := fmt.Fprintf(r.out, "%s: %s\n", r.Pair, text)
	return err
}

// differences lists what the guest saw at the time of the backup, and does not see now.
func differences(then, now *api.BackupMachine) (all []string) {
	if then == nil {
		return nil
	}
	was, err1 := config.CheckPair("backup", []byte(then.Config))
	is, err2 := config.CheckPair("node", []byte(now.Config))
	if err1 != nil || err2 != nil {
		return []string{"a description that this colod cannot compare"}
	}
	facts := func(p *config.Pair) []string {
		var macs []string
		for _, card := range p.Cards() {
			macs = append(macs, card.MAC)
		}
		vm := &p.VM
		return []string{"mac " + strings.Join(macs, " "), "memory " + vm.Memory.String(), fmt.Sprint("smp ", vm.SMP), "machine " + vm.Machine,
			"cpu " + vm.CPU, "firmware " + vm.Firmware, "disk_bus " + vm.DiskBus, fmt.Sprintf("args %q", vm.Args)}
	}
	return slices.DeleteFunc(facts(was), func(fact string) bool { return slices.Contains(facts(is), fact) })
}
