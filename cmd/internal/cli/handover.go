package cli

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host"
	"colod/coordinator/host/systemd"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/internal/util/termsafe"
)

// handoverUnit runs colod host handover when its host is shut down.
const handoverUnit = "colod-handover.service"

func (c hostCommands) handoverCommand() *cobra.Command {
	var atShutdown bool
	var within time.Duration
	var path string
	cmd := &cobra.Command{
		Use:   "handover",
		Short: "Move or shut down all VMs, as a shutdown of this host does",
		Long: `Handover prepares this host for its shutdown. Each VM that runs here moves to its other host, and
connections continue. If a VM is still being copied, handover waits. A VM that no other host can
take is shut down, and starts again with this host. This host then takes no VM for 30 minutes, or
until colod is restarted. To empty a host for maintenance, use colod host drain instead.

The service ` + handoverUnit + ` does this at every reboot and poweroff.`,
		Example: "  colod host handover\n  colod host handover --within 1m",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if atShutdown {
				return c.handoverAtShutdown(cmd.Context(), path)
			}
			return c.handover(cmd.Context(), within)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().DurationVar(&within, "within", 5*time.Minute, "how long it may take")
	cmd.Flags().BoolVar(&atShutdown, "at-shutdown", false, "do it only if systemd is shutting the host down, within the time that "+handoverUnit+" has (TimeoutStopSec=)")
	cmd.Flags().StringVarP(&path, "config", "c", defaultConfig, "with --at-shutdown: the daemon's configuration file")
	return cmd
}

func (c hostCommands) handover(ctx context.Context, within time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	st, err := c.client().HandOver(ctx, within)
	if err != nil {
		return unfinished(err, "handover", within)
	}
	if c.json {
		c.printJSON(st)
		return nil
	}
	for _, p := range st.Pairs {
		fmt.Fprintf(c.out, "%s: %s: %s\n", termsafe.Line(p.Pair), termsafe.Line(pair.Word(p.State)), termsafe.Line(p.Reason))
	}
	return nil
}

// handoverAtShutdown is what the service runs when it is stopped, for whatever reason.
func (c hostCommands) handoverAtShutdown(ctx context.Context, path string) error {
	if !systemd.HostEnds(ctx) {
		fmt.Fprintln(c.out, "this host is not being shut down: VMs stay where they are")
		return nil
	}
	within, err := systemd.StopTime(ctx, handoverUnit)
	if err != nil || within <= 0 {
		within = time.Minute
		fmt.Fprintf(c.err, "colod: the time that %s has is not known, and %s is assumed: %s\n", handoverUnit, within, termsafe.Line(fmt.Sprint(err)))
	}
	runDir, grace := filepath.Dir(defaultSocket), 3*time.Minute
	if cfg, err := config.Load(path); err != nil {
		fmt.Fprintf(c.err, "colod: %s\n", termsafe.Text(err.Error()))
	} else {
		c.socket, runDir = cfg.API.Socket, cfg.RunDir
		if running, err := site.LayOver(cfg); err == nil {
			cfg = running
		}
		for i := range cfg.Pairs {
			grace = max(grace, cfg.Pairs[i].VM.Grace.D())
		}
	}
	if err = c.handover(ctx, within); !errors.Is(err, api.ErrUnreachable) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, min(grace, within*9/10))
	defer cancel()
	return host.ShutDownVMs(ctx, runDir, c.out)
}
