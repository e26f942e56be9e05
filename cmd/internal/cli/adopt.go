package cli

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/util/termsafe"
	"colod/internal/util/usertext"
)

func (c *cli) adoptCommand() *cobra.Command {
	var req api.AdoptRequest
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "adopt [VM]",
		Short: "Protect a VM that another program started, such as libvirt",
		Long: `Adopt protects a VM that already runs on this host, without restarting it. First colod compares the
running QEMU with the VM's configuration. If something does not fit, colod names it with the
correction, and changes nothing.

A VM that virt-install or virt-manager made does not fit. Shut it down once, and use colod import.

The monitor is a QMP socket on which QEMU itself listens, and that no other program uses. libvirt
uses its own, so give the domain a second one (docs/existing-vms.md). Without --monitor, adopt
takes back the VM that colod release has released on this host.

colod itself must not run this VM yet: shut that one down, or set vm.adopt.`,
		Example: `  colod adopt web1 --monitor /run/web1.qmp --check
  colod adopt web1 --monitor /run/web1.qmp
  colod adopt web1 --arguments`,
		Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			name, err := c.oneVM(ctx, args)
			if err != nil {
				return err
			}
			for _, p := range []*string{&req.Monitor, &req.OOB, &req.Log} {
				if *p != "" {
					if *p, err = filepath.Abs(*p); err != nil {
						return err
					}
				}
			}
			a, err := c.client().Adopt(ctx, name, req)
			if err != nil {
				return unfinished(err, "adopt "+name, timeout)
			}
			return c.showAdoption(a, req)
		},
	}
	c.socketFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&req.Monitor, "monitor", "", "QMP socket of the VM")
	f.StringVar(&req.OOB, "emergency-monitor", "", "a second QMP socket, for when the first one hangs")
	f.StringVar(&req.Log, "log", "", "file with QEMU's messages")
	f.BoolVar(&req.Check, "check", false, "only check whether it fits")
	f.BoolVar(&req.Arguments, "arguments", false, "print QEMU's arguments for a VM that fits, and do nothing else")
	f.DurationVar(&timeout, "timeout", 3*time.Minute, "how long to wait for the outcome")
	return cmd
}

func (c *cli) showAdoption(a *api.AdoptAnswer, req api.AdoptRequest) error {
	misfit := &silentError{exitFailed}
	if c.json {
		c.printJSON(a)
		if !a.Fits && !req.Arguments {
			return misfit
		}
		return nil
	}
	if req.Arguments {
		for _, w := range a.Arguments {
			fmt.Fprintln(c.out, usertext.QuoteWord(w))
		}
		return nil
	}
	fmt.Fprintf(c.out, "process %d, QEMU %s, tap %s\n", a.PID, termsafe.Line(a.QEMU), safe(strings.Join(append([]string{a.Tap}, a.MoreTaps...), ", ")))
	for _, w := range a.Warnings {
		fmt.Fprintf(c.out, "warning: %s\n", termsafe.Line(w))
	}
	if !a.Fits {
		for _, m := range a.Misfits {
			fmt.Fprintf(c.out, "does not fit: %s\n    found: %s\n    to do: %s\n", termsafe.Line(m.What), termsafe.Line(m.Read), termsafe.Line(m.Cure))
		}
		fmt.Fprintf(c.err, "colod: adopt %s: the VM does not fit in %d points; nothing was changed. A VM that can be shut down once is moved with colod import\n", a.Pair, len(a.Misfits))
		return misfit
	}
	if !a.Adopted {
		fmt.Fprintln(c.out, "it fits")
		return nil
	}
	if a.Status == nil {
		return errors.New("the daemon does not report the VM's state")
	}
	return c.showOutcome(pair.OpAdopt, a.Status)
}

func (c vmCommands) releaseCommand() *cobra.Command {
	var req api.ReleaseRequest
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "release [VM]",
		Short: "Stop protecting a VM, which keeps running",
		Long: `Release gives up the secondary, and leaves the primary's QEMU running without colod. Its tap becomes
a port of the bridge, and connections continue. Run it on the primary's host. colod then lists the VM
as stopped, and no host starts it automatically. colod adopt takes it back.

colod must rewrite some connections that survived a takeover. While there are any, release is
refused. --force ends them.`,
		Example: "  colod release web1\n  colod release web1 --force --json",
		Args:    rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			name, err := c.oneVM(ctx, args)
			if err != nil {
				return err
			}
			st, err := c.client().Release(ctx, name, req)
			if err != nil {
				return unfinished(err, "release "+name, timeout)
			}
			return c.showOutcome(pair.OpRelease, st)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().BoolVar(&req.Force, "force", false, "release it although some connections end")
	cmd.Flags().DurationVar(&timeout, "timeout", 3*time.Minute, "how long to wait for the outcome")
	return cmd
}
