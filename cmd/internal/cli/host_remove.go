package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/renewal"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/client/evacuation"
	"colod/coordinator/config"
	"colod/internal/util/termsafe"
)

func (c hostCommands) hostRemoveCommand() *cobra.Command {
	var force bool
	var file string
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "remove HOST",
		Short: "Move a host's copies away, and take it out of the site",
		Long: `Remove drains the host, waits until its VMs are protected on other hosts, and takes it out of every
VM. Connections continue. From then on no host asks for it, and it starts no VM, also after a reboot.
Its images stay. Last, it replaces the authorities as colod cert replace does, so that the host's keys
open nothing. On a terminal it asks first, unless the host is lost or you add --yes.

It refuses while a VM depends on the host, and names the cure. It also removes a lost host, and --force
gives up what only that host has. Then switch the lost host off, and run colod cert replace yourself.

If it fails or is interrupted, run it again, or take the host back with colod host resume.`,
		Example: "  colod host remove c",
		Args:    rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, stop := untilHangup(cmd.Context())
			defer stop()
			if err := c.confirmRemoval(ctx, cmd, args[0], force); err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			return c.removeHost(ctx, args[0], force, file)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().StringVar(&file, "config", defaultConfig, "configuration file, for the replacement of the authorities")
	cmd.Flags().BoolVar(&force, "force", false, "remove a lost host although it has the newest disks of a VM")
	cmd.Flags().DurationVar(&timeout, "timeout", 24*time.Hour, "how long it may take, with the copies of the VMs")
	cmd.Flags().BoolP("yes", "y", false, "do not ask")
	return cmd
}

func (c hostCommands) confirmRemoval(ctx context.Context, cmd *cobra.Command, host string, force bool) error {
	cl, err := c.daemon().FetchCluster(ctx)
	if yes, _ := cmd.Flags().GetBool("yes"); err != nil || yes || !c.isInteractive(cmd.InOrStdin()) {
		return err
	}
	text := "Host " + host + " is running. Its copies move to other hosts, and it leaves the site."
	switch {
	case force:
		text = "A VM whose newest disks are on host " + host + " then starts only from older disks or from a backup."
	case !slices.ContainsFunc(cl.Nodes, func(n api.ClusterNode) bool { return n.Name == host && n.Up }):
		return nil
	}
	return c.confirm(ctx, cmd.InOrStdin(), text, host, false)
}

// hostRemoval is the result of colod host remove. It begins with the hosts that are left.
type hostRemoval struct {
	*api.Cluster
	Removed bool     `json:"removed"`
	Moved   []string `json:"moved"`
	Left    []string `json:"left"` // for a person to do
	// Authorities says whether the host's keys still open anything.
	Authorities renewal.Replacement `json:"authorities"`
}

func (c hostCommands) removeHost(ctx context.Context, host string, force bool, file string) error {
	show := func(step string) {
		if !c.json {
			fmt.Fprintln(c.err, termsafe.Line(step))
		}
	}
	removal := &evacuation.Removal{Job: evacuation.NewJob(c.daemon(), host, show), Force: force, Drain: func(ctx context.Context) error {
		st, err := c.fetchStatus(ctx, nil)
		if err != nil {
			return err
		}
		if st.Node == host {
			return evacuation.NewJob(c.daemon(), host, show).Drain(ctx)
		}
		show("draining host " + host)
		return c.runOnHost(ctx, host, "drain", true, io.Discard) // as JSON, it does not advise to resume the host
	}}
	answers, err := removal.Run(ctx)
	if err != nil && !errors.Is(err, evacuation.ErrUnknownHost) {
		return client.MarkUnreachable(fmt.Errorf("remove host %s: %w", host, err))
	}
	result := hostRemoval{Removed: err == nil, Moved: removal.Moved, Left: []string{}}
	if result.Cluster, err = c.daemon().FetchCluster(ctx); err != nil {
		return err
	}
	if result.Removed {
		for _, image := range removal.Kept {
			result.Left = append(result.Left, fmt.Sprintf("Only host %s may have the data in %s: %s. Save it if you need it.", host, image.Path, image.Reason))
		}
		result.Left = append(result.Left, listLeft(host, answers, result.Cluster)...)
		// The file may belong to another daemon than the one that has removed the host.
		cfg, err := config.LoadToExtend(file)
		if err == nil && isSameFile(cfg.API.Socket, c.socket) {
			result.Authorities = c.replaceAuthorities(ctx, cfg, true)
		} else {
			result.Authorities.Reason = "run colod cert replace as root on a remaining host"
		}
		result.Left = append(result.Left, describeReplacement(result.Authorities, cfg)...)
		if !result.Authorities.Hosts && !result.Authorities.Pending {
			result.Left = append(result.Left, "Until the authorities are replaced, the keys of host "+host+" still work. If it is lost, switch it off before you replace them.")
		}
	}
	switch {
	case c.json:
		c.printJSON(result)
	case !result.Removed:
		fmt.Fprintf(c.out, "The site has no host %s, so nothing was changed. colod host list shows its hosts.\n", safe(host))
	default:
		fmt.Fprintf(c.out, "Host %s is removed. No host asks for it any more, and it starts no VM.\n", safe(host))
		c.showNames("Protected on other hosts", result.Moved)
		fmt.Fprintln(c.out, "\nLeft for you:")
		for _, line := range result.Left {
			fmt.Fprintln(c.out, "- "+termsafe.Line(line))
		}
	}
	return nil
}

// listLeft returns what colod cannot do for the removal of a host.
func listLeft(host string, answers []api.SiteHost, cl *api.Cluster) (left []string) {
	for _, a := range answers {
		for _, warning := range a.Warnings {
			left = append(left, fmt.Sprintf("On host %s, %s.", a.Node, warning))
		}
		if a.Node != host && a.Unreached != "" {
			left = append(left, fmt.Sprintf("Host %s learns of it when it answers again.", a.Node))
		}
	}
	if len(cl.Nodes) == 1 && cl.Node != host {
		left = append(left, "Only one host is left, so no VM is protected. Add one: colod host add NAME --ssh NAME",
			"Until then, only host "+cl.Node+" has the VMs' entries. Run colod config save there, and keep a copy of its colod.yaml.")
	}
	return append(left, fmt.Sprintf("Host %s keeps its images. Save what you still need. Then run colod setup --undo there, and erase its disks.", host))
}

func isSameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}
