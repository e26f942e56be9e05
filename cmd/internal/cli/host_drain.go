package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/client/evacuation"
	"colod/coordinator/site/hostapi"
	"colod/internal/util/termsafe"
)

func (c hostCommands) hostDrainCommand() *cobra.Command {
	return c.evacuationCommand(&cobra.Command{
		Use:   "drain [HOST]",
		Short: "Empty a host for maintenance: move its VMs to the other host",
		Long: `Drain moves each VM that runs on this host to the host of its secondary. Connections continue. Then it
ends the secondaries here. This host takes no VM until you run colod host resume, also after a reboot.
With two hosts, the VMs are unprotected meanwhile.

Drain is refused if a VM cannot be moved, for example because it is unprotected. It shuts no VM down.
After a failure or Ctrl-C, this host takes VMs again, and colod host resume brings back those that
have moved.

With HOST, it empties that host instead of this one.`,
		Example: "  colod host drain",
	}, (*evacuation.Job).Drain, c.showDrained)
}

func (c hostCommands) hostResumeCommand() *cobra.Command {
	return c.evacuationCommand(&cobra.Command{
		Use:     "resume [HOST]",
		Aliases: []string{"undrain"},
		Short:   "End the maintenance of a host: bring its VMs back",
		Long: `Resume lets this host take VMs again, and moves back those that colod host drain has moved away.
Connections continue. It waits until the VMs are protected again. If it fails or is interrupted,
run it again.

With HOST, it resumes that host instead of this one.`,
		Example: "  colod host resume",
	}, (*evacuation.Job).Resume, c.showResumed)
}

// evacuationCommand completes cmd with the flags and the output that drain and resume share.
func (c hostCommands) evacuationCommand(cmd *cobra.Command, run func(*evacuation.Job, context.Context) error, show func(*evacuation.Result)) *cobra.Command {
	c.socketFlag(cmd)
	timeout := cmd.Flags().Duration("timeout", 24*time.Hour, "how long it may take, with the copies of the VMs")
	cmd.Args = rangeArgs(0, 1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, stop := untilHangup(cmd.Context())
		defer stop()
		ctx, cancel := context.WithTimeout(ctx, *timeout)
		defer cancel()
		st, err := c.fetchStatus(ctx, nil)
		if err != nil {
			return err
		}
		if len(args) == 1 && args[0] != st.Node {
			return c.runOnHost(ctx, args[0], cmd.Name(), c.json, c.out)
		}
		job := evacuation.NewJob(c.daemon(), st.Node, func(step string) {
			if !c.json {
				fmt.Fprintln(c.err, termsafe.Line(step))
			}
		})
		if err := run(job, ctx); err != nil {
			return client.MarkUnreachable(fmt.Errorf("%s host %s: %w", cmd.Name(), st.Node, err))
		}
		if c.json {
			c.printJSON(job.Result)
		} else {
			show(&job.Result)
		}
		if job.Unsaved != "" {
			fmt.Fprintf(c.err, "warning: this will not survive a restart of colod or of this host, until it can be saved: %s\n", termsafe.Line(job.Unsaved))
		}
		return nil
	}
	return cmd
}

// runOnHost has another host drain or resume itself, and shows what its command prints.
func (c hostCommands) runOnHost(ctx context.Context, host, verb string, asJSON bool, result io.Writer) error {
	if site, err := c.daemon().FetchOverview(ctx); err == nil && !slices.ContainsFunc(site.Hosts, func(h api.OverviewHost) bool { return h.Name == host }) {
		return usageError(fmt.Errorf("this is host %s, and it knows no host %q; see colod host list", site.Node, host))
	}
	for line, err := range readLines[hostapi.JobAnswer](ctx, c.client(), http.MethodPost, fmt.Sprint(hostapi.Route(host), "/", verb, "?json=", asJSON)) {
		switch {
		case ctx.Err() != nil:
		case err != nil:
			return client.MarkUnreachable(err)
		case line.Error != "":
			return errors.New(line.Error)
		case line.Result != nil:
			fmt.Fprint(result, termsafe.Text(*line.Result))
			return nil
		case line.Progress != nil:
			fmt.Fprintln(c.err, termsafe.Line(line.Progress.What))
		}
	}
	return fmt.Errorf("%s host %s: it was interrupted, or has not finished within --timeout; see colod status", verb, host)
}

func (c hostCommands) showDrained(r *evacuation.Result) {
	fmt.Fprintf(c.out, "Host %s is drained: colod runs no VM on it, and you can reboot it or turn it off.\n", safe(r.Host))
	c.showNames("Moved away", r.Moved)
	c.showNames("UNPROTECTED until it is resumed, unless a third host takes the copy", r.Unprotected)
	c.showNames("Shut down, and not moved", r.Off)
	fmt.Fprintf(c.err, "next: colod host resume %s, when the work is done\n", safe(r.Host))
}

func (c hostCommands) showResumed(r *evacuation.Result) {
	fmt.Fprintf(c.out, "Host %s is in service.\n", safe(r.Host))
	c.showNames("Moved back", r.Moved)
	c.showNames("Not protected", r.Unprotected)
	c.showNames("Shut down, and not moved", r.Off)
}

func (c hostCommands) showNames(title string, names []string) {
	if len(names) > 0 {
		fmt.Fprintf(c.out, "%s: %s\n", title, safe(strings.Join(names, ", ")))
	}
}
