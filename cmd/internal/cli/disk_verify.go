package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/driver/storage"
	"colod/coordinator/pair"
	"colod/internal/util/termsafe"
	"colod/internal/util/usertext"
)

func (c *cli) diskVerifyCommand() *cobra.Command {
	var rate string
	cmd := &cobra.Command{
		Use:   "verify [VM]",
		Short: "Compare the disks of both hosts while the VM runs",
		Long: `Verify reads the disks of a protected VM on both hosts and compares them. It writes nothing, and the VM
keeps running. Writes during the comparison do not count as differences. Ctrl-C ends it.

If the disks differ, the exit status is 1. colod then keeps both, and refuses to move the VM.
colod disk repair chooses the primary's disks, and colod migrate --force the secondary's.

colod also compares them once a week. The setting verify.every changes that interval.`,
		Example: "  colod disk verify web1\n  colod disk verify web1 --rate 200M\n  colod disk verify web1 --json",
		Args:    rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var req api.VerifyRequest
			if rate != "" {
				n, err := usertext.ParseRate(rate)
				if err != nil {
					return usageError(fmt.Errorf("--rate: %w", err))
				} else if n == 0 {
					return usageError(fmt.Errorf("--rate %q is no number of bytes per second, such as 50M", rate))
				}
				req.Rate = int64(n)
			}
			return c.verifyDisks(cmd.Context(), args, req)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().StringVar(&rate, "rate", "", "how much each host reads per second, such as 50M (default: verify.rate of the VM)")
	return cmd
}

func (c *cli) verifyDisks(ctx context.Context, args []string, req api.VerifyRequest) error {
	ctx, stop := untilHangup(ctx)
	defer stop()
	name, err := c.answeringVM(ctx, args)
	if err != nil {
		return err
	}
	bar := newProgress(c.err)
	v, err := c.client().VerifyDisks(ctx, name, req, func(p api.DiskCopy) {
		if !c.json {
			bar.show(fmt.Sprintf("comparing disk %d", p.Disk), float64(p.Done)/float64(max(p.Total, 1)), p.Total)
		}
	})
	bar.end()
	switch {
	case errors.Is(err, context.Canceled):
		return fmt.Errorf("compare the disks of %s: interrupted", name)
	case err != nil:
		return client.MarkUnreachable(fmt.Errorf("compare the disks of %s: %w", name, err))
	case c.json:
		c.printJSON(v)
	default:
		c.showVerified(name, v)
	}
	if !v.Equal {
		return &silentError{exitFailed}
	}
	return nil
}

func (c *cli) showVerified(name string, v *api.DisksVerified) {
	primary, secondary := termsafe.Line(v.Primary), termsafe.Line(v.Secondary)
	if v.Equal {
		fmt.Fprintf(c.out, "%s: the disks of hosts %s and %s are equal (%s compared in %s)\n",
			name, primary, secondary, usertext.FormatSize(uint64(v.Compared)), (time.Duration(v.Took) * time.Millisecond).Round(100*time.Millisecond))
	} else {
		least := ""
		if v.Partly {
			least = "at least "
		}
		fmt.Fprintf(c.out, "%s: the disks differ: %s%d KiB differ between hosts %s and %s\n", name, least, v.Differs>>10, primary, secondary)
		var shown int64
		for _, p := range v.Parts {
			fmt.Fprintf(c.out, "  disk %d: bytes %d to %d\n", p.Disk, p.Offset, p.Offset+p.Length-1)
			shown += p.Length
		}
		if shown < v.Differs {
			fmt.Fprintf(c.out, "  and %d KiB more\n", (v.Differs-shown)>>10)
		}
		fmt.Fprintln(c.out, storage.ExplainChoice(name))
	}
	if v.Busy > 0 {
		fmt.Fprintf(c.out, "%d KiB could not be compared, because the VM writes them all the time\n", v.Busy>>10)
	}
	if v.Unread > 0 {
		fmt.Fprintf(c.out, "%d KiB cannot be read on host %s: move the VM to host %s, and replace the disk of host %s\n", v.Unread>>10, primary, secondary, primary)
	}
}

func (c *cli) diskRepairCommand() *cobra.Command {
	timeout, force := 24*time.Hour, false
	cmd := &cobra.Command{
		Use:   "repair [VM]",
		Short: "Copy the primary's disks to the other host again, if they differ",
		Long: `Repair copies the VM's disks to the secondary's host again, after a comparison has found that they
differ. The VM keeps running, and is unprotected until the copy is complete. That host keeps its old
images as PATH.undamaged, because they may be the good ones. colod disk list shows them.

If that host has no room to keep its images, or they are block devices, nothing is overwritten and the
VM stays unprotected. Repair and colod status then name the images. A repair after that can overwrite
them. So while the VM is unprotected, repair asks for the VM's name, or needs --force.`,
		Example: "  colod disk repair web1",
		Args:    rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			name, err := c.answeringVM(ctx, args)
			if err != nil {
				return err
			}
			mayOverwrite, repair := force, c.client().RepairDisks
			if !force {
				if mayOverwrite, err = c.confirmRepair(ctx, cmd.InOrStdin(), name); err != nil {
					return err
				}
			}
			if mayOverwrite {
				repair = c.client().ForceRepairDisks
			}
			if err := repair(ctx, name); err != nil {
				return unfinished(err, "repair the disks of "+name, timeout)
			}
			if c.json {
				c.printJSON(struct{}{})
				return nil
			}
			fmt.Fprintf(c.out, "%s: the disks were copied again, and the VM is protected\n", name)
			return nil
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().DurationVar(&timeout, "timeout", timeout, "how long to wait for the outcome")
	cmd.Flags().BoolVar(&force, "force", false, "do not ask before images that cannot be kept are overwritten")
	return cmd
}

// confirmRepair asks before each repair that may overwrite images. The daemon lets only the repair
// of an unprotected VM do that. --yes is no answer, because a script that retries would give it too.
func (c *cli) confirmRepair(ctx context.Context, in io.Reader, name string) (mayOverwrite bool, err error) {
	st, err := c.daemon().FindVMStatus(ctx, name)
	if err != nil {
		return false, err
	}
	vm := st.Pairs[0]
	for _, other := range vm.Peers {
		if other.Node == vm.Speaker && other.State != "" { // only the primary's state tells
			vm.State = other.State
		}
	}
	if vm.State != pair.Unprotected.String() && vm.State != pair.Syncing.String() {
		return false, nil
	}
	warning := fmt.Sprintf("%s is not protected (%s). If the other host cannot keep its old images, a repair overwrites them, and they may be the only good ones",
		name, termsafe.Line(cmp.Or(vm.Reason, vm.State)))
	if c.json || !c.isInteractive(in) {
		return false, fmt.Errorf("nothing was done: %s; if the VM's data is intact, add --force", warning)
	}
	err = c.confirm(ctx, in, warning+".", name, false)
	return err == nil, err
}
