package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/trial"
	"colod/coordinator/client"
	"colod/coordinator/config"
	"colod/deploy/lab/workload/image"
	"colod/internal/util/atomicfile"
	"colod/internal/util/termsafe"
)

// The VM's files, as trial image writes them.
const (
	trialKernel = "vmlinuz"
	trialInitrd = "initrd.img"
)

func (c *cli) trialCommand() *cobra.Command {
	var opt trial.Options
	var vm, report, memory string
	var restart, remove bool
	cmd := &cobra.Command{
		Use:   "trial",
		Short: "Try these hosts with a temporary VM",
		Long: `Trial runs a small VM of its own on this host and another one, through the real
bridges, switch, link and witness. It measures the VM without and with protection. Then
clients on both hosts check each byte, while the VM is killed twice, is moved once,
and loses a host by silence.

With --memory, the VM fills that much memory before its last takeover. The report then says
how much longer clients wait for each GiB. Each host needs 2.4 times that much free memory,
plus 1 GB.

It prints what happens and any problems with their fixes, and writes a
report that you can send. Other VMs are not touched. The VM needs no free address: it
has link-local ones. Everything is removed at the end, also after Ctrl-C; if this command
dies, the hosts remove the VM after a minute.

Run it as root, on one host, while colod runs on both. The VM is made from Debian packages,
which are downloaded each time and not installed. To keep it, or for hosts without access to
them, run "colod trial image DIR", copy DIR if it was made elsewhere, and use --guest DIR.

The exit status is 1 if it has found a serious problem.`,
		Example: `  colod trial
  colod trial --guest guest --with=b --load=10s --restart-colod
  colod trial --guest /root/guest --json --report /tmp/trial`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx := cmd.Context()
			opt.Client = c.client()
			if !remove && (opt.Load <= 0 || opt.Load > time.Hour) {
				return usageError(errors.New("--load must be above 0s and at most 1h"))
			}
			if memory != "" {
				size, err := config.ParseSize(memory)
				if opt.Fill = size.Bytes(); err != nil || opt.Fill < trial.LeastFill || opt.Fill > trial.MostFill {
					return usageError(fmt.Errorf("--memory must be a size from %s to %s, such as 8G", config.Size(trial.LeastFill), config.Size(trial.MostFill)))
				}
			}
			if _, err := c.fetchStatus(ctx, nil); err != nil {
				return err
			}
			if remove {
				return client.MarkUnreachable(opt.Client.EndTrial(ctx))
			}
			out := c.out
			if c.json {
				out = c.err
			}
			began := time.Now()
			opt.Say = func(s string) { fmt.Fprintf(out, "%6.1f s  %s\n", time.Since(began).Seconds(), termsafe.Line(s)) }
			if restart {
				opt.Restart = client.Restart
			}
			opt.Program = "/proc/self/exe"
			opt.Kernel, opt.Initrd = filepath.Join(vm, trialKernel), filepath.Join(vm, trialInitrd)
			if vm == "" {
				img, remove, err := trialImage(ctx, opt.Say)
				if err != nil {
					return err
				}
				defer remove()
				opt.Kernel, opt.Initrd = img.Kernel, img.Initrd
			}
			r := trial.Run(ctx, opt)
			if c.json {
				c.printJSON(r)
			} else {
				fmt.Fprintln(out)
				r.Write(out)
			}
			report = strings.TrimSuffix(report, ".json")
			if report == "" {
				report = "colod-trial-" + began.Format("20060102-150405")
			}
			if err := r.Save(report); err != nil {
				return fmt.Errorf("write the report: %w; choose another place with --report", err)
			}
			fmt.Fprintf(out, "\nThe report is in %[1]s.txt and %[1]s.json. To share it, send only the second file.\n"+
				"It holds names, addresses and hardware of both hosts, no secrets, and nothing of other VMs.\n", report)
			if !r.OK {
				return &silentError{exitFailed}
			}
			return nil
		},
	}
	c.socketFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&opt.Request.With, "with", "", "the other host (default: the only one that is connected)")
	f.StringVar(&opt.Request.Bridge, "bridge", "", "bridge for the VM on both hosts (default: that of each host's own VMs)")
	f.StringVar(&opt.Request.Address, "address", "", "free IPv4 address with prefix length for the VM, where IPv6 is switched off on the bridges")
	f.DurationVar(&opt.Load, "load", 20*time.Second, "how long clients load the VM before its QEMU is killed")
	f.StringVar(&memory, "memory", "", "memory that the VM fills, such as 8G, to measure the pause per GiB")
	f.BoolVar(&restart, "restart-colod", false, "also restart colod on this host; its other VMs keep running, unprotected for some seconds")
	f.StringVar(&vm, "guest", "", "directory with the VM's files, from colod trial image")
	f.StringVar(&report, "report", "", "write the report into NAME.txt and NAME.json (default: colod-trial-TIME in this directory)")
	f.BoolVar(&remove, "remove", false, "only remove what an earlier trial has left")
	cmd.AddCommand(c.trialImageCommand())
	return cmd
}

// trialImage makes the VM in a temporary directory, which remove removes.
func trialImage(ctx context.Context, say func(string)) (img *image.Image, remove func(), err error) {
	dir, err := os.MkdirTemp("", "colod-trial-")
	if err != nil {
		return nil, nil, err
	}
	remove = func() { _ = os.RemoveAll(dir) }
	img, err = image.Builder{Dir: dir, Progress: say}.Build(ctx)
	if err != nil {
		remove()
		return nil, nil, fmt.Errorf("%w; or run colod trial image DIR on a machine with Debian 12 or 13 and access to its packages, and use --guest DIR", err)
	}
	return img, remove, nil
}

func (c *cli) trialImageCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "image DIR",
		Short:   "Write the VM of a trial into a directory",
		Long:    "Image makes the VM's kernel and initial file system from this system's packages, for hosts that cannot download them.",
		Example: "  colod trial image guest\n  scp -r guest root@a:",
		Args:    rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			img, remove, err := trialImage(cmd.Context(), func(s string) { fmt.Fprintln(c.err, s) })
			if err != nil {
				return err
			}
			defer remove()
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return err
			}
			for from, to := range map[string]string{img.Kernel: trialKernel, img.Initrd: trialInitrd} {
				if err := copyFile(from, filepath.Join(args[0], to)); err != nil {
					return err
				}
			}
			if c.json {
				c.printJSON(map[string]string{"directory": args[0]})
			}
			return nil
		},
	}
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, _, err := atomicfile.Open(to, 0o644)
	if err == nil {
		err = out.Truncate(0)
	}
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}
