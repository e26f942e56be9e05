package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/protect"
	"colod/cmd/internal/admin/vmimport"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/pair"
)

type protectOptions struct {
	protect.Options
	yes     bool
	timeout time.Duration // 0: no limit
}

func (c *cli) protectCommand() *cobra.Command {
	var o protectOptions
	cmd := c.opCommand("protect", pair.OpProtect, &api.OpRequest{}, "Add a VM from a disk image, libvirt or Proxmox VE, and protect it",
		`Protect adds a VM of this host to colod. Name a disk image, a libvirt domain, the number of a Proxmox VE
VM, or an appliance or backup that 'colod import' reads.

While the VM still runs, colod checks both hosts and proves that their QEMUs can do COLO. It says what
will change and how long the VM will be off, and asks. Then it shuts the VM down, copies its disks,
starts it and protects it. If something fails before that, the old VM is started again. Its own disks
are only read.

For a VM that colod already runs, protect copies it to another host and waits until it is protected.
colod does this automatically, unless auto_protect is off.`,
		`  colod protect web1 --timeout 10m
  colod protect web1 --check
  colod protect web1
  colod protect 100
  colod protect ./web1.qcow2 --memory 512M --smp 2`)
	operate := cmd.RunE
	cmd.Use = "protect [VM|FILE]"
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return operate(cmd, args)
		}
		timeout, _ := cmd.Flags().GetDuration("timeout") // it is there: opCommand has made it
		if cmd.Flags().Changed("timeout") {
			o.timeout = timeout
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), min(timeout, client.AnswerTimeout))
		site, err := c.daemon().FetchOverview(ctx)
		cancel()
		isMeant := func(g api.OverviewGuest) bool { return g.Status.Pair == args[0] && !g.Stale }
		isRenamed := o.Name != "" && o.Name != args[0] // this host's domain may have the name of another host's VM
		if err != nil || slices.ContainsFunc(site.Guests, isMeant) && !isRenamed {
			return operate(cmd, args)
		}
		from, err := protect.FindSource(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		if from == nil {
			return fmt.Errorf("%w; this host has no VM and no disk image of this name either", operate(cmd, args))
		}
		o.BIOS = cmd.Flags().Changed("uefi") && !o.UEFI
		return c.protectVM(cmd, from, o)
	}
	f := cmd.Flags()
	f.BoolVar(&o.Check, "check", false, "for a new VM: only check, and say what would happen")
	f.BoolVarP(&o.yes, "yes", "y", false, "for a new VM: do not ask")
	f.StringVar(&o.With, "with", "", "host that gets the copy of a VM, if there are several")
	cpuFlag(cmd, &o.Options.Options)
	exposureFlag(cmd, &o.Options.Options)
	f.StringVar(&o.Name, "name", "", "name of the VM in colod (default: its present name)")
	f.StringVar(&o.Bridge, "bridge", "", "bridge for a VM that names none; one for each of several network cards: br0,br1")
	diskFlag(cmd, &o.Options.Options)
	f.StringVar(&o.Format, "format", "", "format of a disk image, such as raw (default: detected)")
	f.BoolVar(&o.UEFI, "uefi", false, "the VM in a file boots by UEFI, or with --uefi=false by BIOS (default: as the file or its "+
		"disk says)")
	f.StringVar(&o.Memory, "memory", "", "memory of the VM, such as 4G (default: as before, and 1G for a disk image)")
	f.IntVar(&o.SMP, "smp", 0, "number of its processors (default: as before, and 1 for a disk image)")
	f.StringVar(&o.To, "to", vmimport.ImagesDir, "directory for the copies of the disks, on both hosts")
	f.DurationVar(&o.ShutdownTimeout, "shutdown-timeout", 3*time.Minute, "how long a VM may take to shut down")
	f.StringVar(&o.Config, "config", defaultConfig, "this host's configuration file")
	return cmd
}

// protectVM shows the plan for a VM, asks for confirmation, and moves the VM under colod's
// protection.
func (c *cli) protectVM(cmd *cobra.Command, from *protect.Source, o protectOptions) error {
	ctx, stop := untilHangup(cmd.Context())
	defer stop()
	o.Daemon = c.daemon()
	reporter := &protectReporter{cli: c, bar: newProgress(c.err)}
	job := protect.NewJob(from, o.Options, reporter)
	if err := job.Check(ctx); err != nil {
		return fmt.Errorf("protect %s: nothing was changed: %w", from, err)
	}
	reporter.showPlan(job)
	if len(job.Problems) > 0 {
		return fmt.Errorf("protect %s: nothing was changed: %s", from, strings.Join(job.Problems, "; "))
	}
	if o.Check {
		return nil
	}
	if keys, ok := cmd.InOrStdin().(io.Writer); !o.yes && (!ok || !isTerminal(keys)) {
		return usageError(errors.New("nothing was changed: without a terminal, add --yes"))
	}
	if err := c.confirm(ctx, cmd.InOrStdin(), "", job.Name, o.yes); err != nil {
		return err
	}
	if err := job.Run(ctx); err != nil {
		return fmt.Errorf("protect %s: %w", from, err)
	}
	return reporter.awaitNewVM(ctx, &job.Installer, o.timeout)
}
