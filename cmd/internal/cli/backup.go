package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os/signal"
	"reflect"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/backup"
	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/internal/util/termsafe"
	"colod/internal/util/usertext"
)

func (c *cli) backupCommand() *cobra.Command {
	var o backup.Options
	var rate, file, wanted string
	var all, nightly bool
	cmd := &cobra.Command{
		Use:   "backup VM [FILE]",
		Short: "Back up a VM into a file, or list its backups",
		Long: `Backup writes the VM's disks, as they are at one moment, into qcow2 images. It adds the VM's settings,
its UEFI variables and checksums. The VM keeps running and stays protected. colod restore brings it back.
With the guest agent, its file systems are frozen for that moment. Without it, the backup is like a
disk after a power failure.

FILE is written on the host where the command runs, with your rights. Either host will do. If the VM
has several disks, FILE is a directory, and the images are VM-disk0.qcow2, VM-disk1.qcow2 and so on.
Each image is compared with the disk before it gets its name, so a failed backup leaves nothing.

With --base, the images hold only what differs from an earlier backup, and need it as their backing
file. Name the earlier backup's file, or its directory if the VM has several disks. You may rename
a base within its directory. colod refuses to overwrite a base, or a file that a VM needs.

A VM that is shut down can be backed up too. Starting it cancels the backup, and so does a takeover.

With --keep, FILE is a directory that exists. Each backup goes into FILE/VM/TIME, and the oldest ones
are deleted when it is complete. If it fails, colod sends a message. --all does this for each VM.

For nightly backups, run colod set backup.to=DIRECTORY backup.keep=14. colod-nightly.timer then runs
--nightly on every host, which backs up the VMs that run there and have no backup of today yet.
Without FILE, the VM is backed up there now, into _requested, which pushes out no nightly backup.`,
		Example: `  colod backup web1 /backup/web1.qcow2
  colod backup web1 /backup/web1.qcow2 --replace --rate 50M
  colod backup web1 /backup/tuesday.qcow2 --base /backup/monday.qcow2
  colod backup web1 /backup/web1/ --json
  colod backup --all /backup --keep 7`,
		Args: func(cmd *cobra.Command, args []string) error {
			if nightly {
				return noArgs(cmd, args)
			}
			if all {
				return rangeArgs(1, 1)(cmd, args)
			}
			return rangeArgs(1, 2)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, stop := untilHangup(cmd.Context())
			defer stop()
			hasFlags := all || rate != "" || !reflect.ValueOf(o).IsZero()
			if len(args) == 1 && !all {
				if hasFlags {
					return usageError(errors.New("name the backup's file: without one, the settings below backup apply, and no flags"))
				}
				return c.backupNow(ctx, file, args[0])
			}
			if nightly {
				if hasFlags {
					return usageError(errors.New("--nightly takes its settings from the section backup of the configuration: leave out the other flags"))
				}
				if wanted != "" {
					return c.finishBackups(c.backupRunner().TakeWanted(ctx, file, wanted))
				}
				return c.finishBackups(c.backupRunner().TakeNightly(ctx, file))
			}
			if rate != "" {
				n, err := usertext.ParseRate(rate)
				if err != nil {
					return usageError(fmt.Errorf("--rate: %w", err))
				} else if n == 0 {
					return usageError(fmt.Errorf("--rate %q is no number of bytes per second, such as 50M", rate))
				}
				o.Rate = int64(n)
			}
			switch series := all || cmd.Flags().Changed("keep"); {
			case series && o.Keep < 1:
				return usageError(errors.New("--keep needs the number of backups to keep, 1 or more"))
			case series && (o.Base != "" || o.Replace):
				return usageError(errors.New("backups with --keep are whole ones with new names: leave out --base and --replace"))
			}
			switch cfg, err := config.LoadToExtend(file); {
			case err == nil:
				o.StateDir = cfg.StateDir
			case errors.Is(err, fs.ErrPermission): // an ordinary user may make backups too
			case errors.Is(err, fs.ErrNotExist) && file == defaultConfig: // as with a lab's --socket
			default:
				o.ConfigErr = err
			}
			if o.To = args[len(args)-1]; all {
				return c.finishBackups(c.backupRunner().TakeAll(ctx, o))
			}
			o.VM = args[0]
			return c.backup(ctx, o)
		},
	}
	c.socketFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&o.Base, "base", "", "write only what differs from this earlier backup, which the new one then needs")
	f.BoolVar(&o.Replace, "replace", false, "replace a backup of that name, once the new one is complete")
	f.IntVar(&o.Keep, "keep", 0, "add the backup to a series in the directory FILE, and keep this many")
	f.BoolVar(&all, "all", false, "back up each VM, in place of VM; needs --keep")
	f.BoolVar(&nightly, "nightly", false, "make this host's nightly backups, in place of VM and FILE")
	f.StringVar(&file, "config", defaultConfig, "configuration file, for the section backup and for state_dir")
	f.BoolVar(&o.Compress, "compress", false, "write compressed images: smaller, and slower to write")
	f.StringVar(&rate, "rate", "", "read no faster than this, in bytes per second, such as 50M")
	f.BoolVar(&o.NoCheck, "no-check", false, "do not compare the images with the VM's disks")
	f.BoolVar(&o.NoFreeze, "no-freeze", false, "do not freeze the VM's file systems")
	f.StringVar(&wanted, "wanted", "", "with --nightly: only the backups that the page has requested in this run_dir")
	f.Lookup("wanted").Hidden = true
	addVerbs(cmd, backupListCommand(c))
	return cmd
}

// preferVMToVerb takes the verbs from colod backup if args name a VM that has the name of a verb:
// "colod backup list /backup/list.qcow2" makes a backup of a VM called list.
func preferVMToVerb(ctx context.Context, root *cobra.Command, args []string) {
	verb, _, err := root.Find(args)
	if err != nil || !verb.HasParent() || verb.Parent().CommandPath() != "colod backup" {
		return
	}
	probe := &cli{} // parsing sets flags, so it needs commands of its own
	plain, _, _ := probe.rootCommand().Find([]string{"backup"})
	if plain.ParseFlags(args) == nil && plain.Flags().NArg() <= 3 && probe.hasVM(ctx, plain.Flags().Arg(1)) {
		noun := verb.Parent()
		noun.RemoveCommand(noun.Commands()...)
	}
}

// untilHangup returns a context that also ends when the terminal is closed, except under nohup. It
// is for commands that must clean up after an interruption.
func untilHangup(ctx context.Context) (context.Context, context.CancelFunc) {
	if signal.Ignored(syscall.SIGHUP) {
		return context.WithCancel(ctx)
	}
	return signal.NotifyContext(ctx, syscall.SIGHUP)
}

func (c *cli) backupRunner() *backup.Runner {
	return &backup.Runner{Daemon: c.daemon(), Reporter: &backupReporter{c, newProgress(c.err)}}
}

func (c *cli) backup(ctx context.Context, o backup.Options) error {
	res, err := c.backupRunner().TakeOne(ctx, o)
	switch {
	case err != nil:
		return err
	case c.json:
		c.printJSON(res)
	default:
		c.showBackup(res)
	}
	return nil
}

// backupNow fails if the VM is skipped.
func (c *cli) backupNow(ctx context.Context, file, name string) error {
	all, err := c.backupRunner().TakeNow(ctx, file, name)
	if err = c.finishBackups(all, err); err == nil && slices.ContainsFunc(all, func(o backup.Outcome) bool { return o.Skipped != "" }) {
		return &silentError{exitFailed}
	}
	return err
}

// finishBackups ends a command for several VMs, whose reporter has shown each outcome as text.
func (c *cli) finishBackups(all []backup.Outcome, err error) error {
	if err != nil {
		return err
	}
	if c.json {
		c.printJSON(all)
	}
	if slices.ContainsFunc(all, func(o backup.Outcome) bool { return o.Error != "" }) {
		return &silentError{exitFailed}
	}
	return nil
}

// backupReporter shows backups on the terminal.
type backupReporter struct {
	*cli
	bar *progress
}

func (c *backupReporter) ShowProgress(path string, p api.BackupProgress) {
	if !c.json {
		c.bar.show(p.Phase+" "+path, float64(p.Done)/float64(max(p.Total, 1)), p.Total)
	}
}

func (c *backupReporter) EndProgress() { c.bar.end() }

func (c *backupReporter) Warn(text string) { fmt.Fprintln(c.err, termsafe.Line(text)) }

func (c *backupReporter) ShowOutcome(g backup.Outcome) {
	switch {
	case c.json:
	case g.Error != "":
		fmt.Fprintf(c.err, "colod: %s\n", termsafe.Text(g.Error))
	case g.Skipped != "":
		fmt.Fprintf(c.out, "%s: skipped, because %s\n", safe(g.VM), termsafe.Line(g.Skipped))
	default:
		c.showBackup(g.Result)
	}
}

func (c *cli) showBackup(res *backup.Result) {
	how := "file systems frozen by the guest agent"
	if !res.Frozen {
		how = "not frozen: " + res.Note
	}
	for _, f := range res.Files {
		based := ""
		if f.Base != "" {
			based = ", based on " + termsafe.Line(f.Base)
		}
		fmt.Fprintf(c.out, "%s: disk %d as of %s, %s%s\n", termsafe.Line(f.Path), f.Disk, res.Time.Local().Format("2006-01-02 15:04:05"), usertext.FormatSize(uint64(f.Bytes)), based)
	}
	for _, dir := range res.Deleted {
		fmt.Fprintf(c.out, "%s: deleted\n", termsafe.Line(dir))
	}
	fmt.Fprintf(c.err, "%s\n", termsafe.Foreign(how))
	for _, w := range res.Warnings {
		fmt.Fprintln(c.err, termsafe.Line(w))
	}
}
