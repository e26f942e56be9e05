package cli

import (
	"fmt"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/doctor"
	"colod/coordinator/config"
	"colod/coordinator/siteconfig"
	"colod/internal/site/witnessaddr"
	"colod/internal/util/termsafe"
)

func (c *cli) doctorCommand() *cobra.Command {
	var path, qemu string
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Check whether colod can work on this host",
		Long: `Doctor checks QEMU, kernel features, devices, permissions, clock and free memory. Two tiny
QEMUs with a disk prove that this QEMU can make a checkpoint and a takeover, and a third one
that KVM runs VMs. With --config it also checks what the configuration needs from the host,
and times the witness and state_dir, for which a takeover waits.
It changes nothing, and names what to do. Exit status 1 means that colod does not work here.
Without KVM it works, but protects no VM: that is a note, and the exit status is 0.`,
		Example: `  colod doctor
  colod doctor --config /etc/colod/colod.yaml --json`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			opt := doctor.Options{QEMU: qemu, KVM: true, Speed: true}
			if path != "" {
				cfg, err := config.Load(path)
				if err == nil {
					cfg, err = siteconfig.LayOver(cfg)
				}
				if err != nil {
					return usageError(err)
				}
				opt.Config = witnessaddr.Follow(cfg)
			}
			found := doctor.Run(cmd.Context(), opt)
			healthy := doctor.Healthy(found)
			if c.json {
				c.printJSON(map[string]any{"healthy": healthy, "findings": found})
			} else {
				tw := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
				for _, f := range found {
					fmt.Fprintf(tw, "%s\t%s\t%s\n", f.Level, f.Check, termsafe.Line(f.What))
					if f.Cure != "" {
						fmt.Fprintf(tw, "\t\t-> %s\n", termsafe.Line(f.Cure))
					}
				}
				tw.Flush()
			}
			if !healthy {
				return &silentError{exitFailed}
			}
			return nil
		},
	}
	cmd.Flags().StringVarP(&path, "config", "c", "", "also check this configuration")
	cmd.Flags().StringVar(&qemu, "qemu", "qemu-system-x86_64", "QEMU binary, without --config")
	return cmd
}
