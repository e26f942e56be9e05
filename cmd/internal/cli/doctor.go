package cli

import (
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/doctor"
	"colod/coordinator/config"
	"colod/coordinator/site"
	"colod/internal/util/termsafe"
)

func (c *cli) doctorCommand() *cobra.Command {
	var path, qemu, bundle string
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Check this host, and whether the site is ready for a failure",
		Long: `Doctor checks QEMU, kernel features, devices, permissions, clock and free memory. Two tiny
QEMUs with a disk prove that this QEMU can make a checkpoint and a takeover, and a third one
that KVM runs VMs. With --config it also checks what the configuration needs from the host,
and times the witness and state_dir, for which a takeover waits.

Then it asks the running colod whether the site is ready for a failure: each VM's last backup and
disk comparison, the certificates, the messages, the witness, and the room for a lost host's VMs.

It changes nothing, and names what to do. Exit status 1 means that colod does not work here.
A gap of the site is a note, and the exit status is 0; --json has the field ready for scripts.
Without KVM, colod works, but protects no VM: that is a note too.

--bundle writes what a bug report needs from all hosts into a new JSON file: these findings, the
hosts' versions and hardware, the VMs' states and settings, and the events. It has names and
addresses, but no passwords, tokens, keys or logs, and nothing that a VM has sent or shown.`,
		Example: `  colod doctor
  colod doctor --config /etc/colod/colod.yaml --json`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			opt := doctor.Options{QEMU: qemu, KVM: true, Speed: true}
			if path != "" {
				cfg, err := config.Load(path)
				if err == nil {
					cfg, err = site.LayOver(cfg)
				}
				if err != nil {
					return usageError(err)
				}
				opt.Config = site.FollowWitness(cfg)
			}
			if opt.Config != nil && !cmd.Flags().Changed("socket") {
				c.socket = opt.Config.API.Socket
			}
			opt.Socket = c.socket
			found, ofSite := doctor.Run(cmd.Context(), opt), doctor.CheckSite(cmd.Context(), c.socket)
			found, gaps := append(found, ofSite...), doctor.CountGaps(ofSite)
			if bundle != "" {
				missing, err := doctor.WriteBundle(cmd.Context(), bundle, c.socket, found)
				if err != nil {
					return err
				}
				for _, what := range missing {
					fmt.Fprintln(c.err, "warning: the bundle lacks "+termsafe.Line(what))
				}
				defer fmt.Fprintf(c.err, "The bundle is in %s.\n", bundle)
			}
			healthy := doctor.Healthy(found)
			if c.json {
				c.printJSON(map[string]any{"healthy": healthy, "ready": healthy && gaps == 0, "findings": found})
			} else {
				tw := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
				for _, f := range found {
					fmt.Fprintf(tw, "%s\t%s\t%s\n", f.Level, f.Check, termsafe.Line(f.What))
					if f.Cure != "" {
						fmt.Fprintf(tw, "\t\t-> %s\n", termsafe.Line(f.Cure))
					}
				}
				tw.Flush()
				fmt.Fprintf(c.out, "\n%s\n", describeReadiness(healthy, gaps))
			}
			if !healthy {
				return &silentError{exitFailed}
			}
			return nil
		},
	}
	cmd.Flags().StringVarP(&path, "config", "c", "", "also check this configuration")
	cmd.Flags().StringVar(&qemu, "qemu", "qemu-system-x86_64", "QEMU binary, without --config")
	cmd.Flags().StringVar(&bundle, "bundle", "", "also write this file for a bug report")
	c.socketFlag(cmd)
	return cmd
}

func describeReadiness(healthy bool, gaps int) string {
	switch {
	case !healthy:
		return "colod does not work on this host until you fix the lines marked bad."
	case gaps > 0:
		return fmt.Sprintf("colod works on this host, but the site is not ready for a failure: it has %s.", countOf(gaps, "gap"))
	}
	return "The site is ready for a failure."
}

// printSetupGaps ends colod setup with what the site still lacks.
func printSetupGaps(w io.Writer, gaps []doctor.Finding) {
	if len(gaps) == 0 {
		return
	}
	fmt.Fprint(w, "\nThe site is not ready for a failure yet. colod doctor shows when it is.\n\n")
	for _, f := range gaps {
		fmt.Fprintf(w, "    %s\n    -> %s\n", termsafe.Line(f.What), termsafe.Line(f.Cure))
	}
}
