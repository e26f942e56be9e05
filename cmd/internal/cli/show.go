package cli

import (
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/spf13/cobra"

	"colod/cmd/internal/cli/display"
	"colod/compare/report"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/config"
	"colod/coordinator/health/timeline"
	"colod/internal/util/lazyre"
)

// shownVM is what colod show prints, and its JSON.
type shownVM struct {
	api.OverviewGuest
	Settings       map[string]string `json:"settings"` // in force; the pending ones are in the status
	Snapshots      []api.Snapshot    `json:"snapshots"`
	LastTakeover   *timeline.Entry   `json:"last_takeover,omitempty"`
	LastDivergence *report.Report    `json:"last_divergence,omitempty"` // without the VM's bytes
	// NoSettings and NoSnapshots say why these cannot be listed.
	NoSettings  string `json:"no_settings,omitempty"`
	NoSnapshots string `json:"no_snapshots,omitempty"`
}

func (c *cli) showCommand() *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use:   "show [VM]",
		Short: "Show a VM in detail, with its settings",
		Long: `Show prints the state of a VM, its memory, processors, disks and addresses, its snapshots and its last
backup, what protection costs, and the settings that are pending or differ from the defaults.
--all and --json list all settings. The values come from the VM's primary,
so they are the same on every host. You can leave out the name if there is only one VM.`,
		Example: "  colod show web1\n  colod show web1 --json",
		Args:    rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			vm, err := fetchShown(cmd.Context(), c.daemon(), args)
			switch {
			case err != nil:
				return err
			case c.json:
				c.printJSON(vm)
			default:
				count, defaults := len(vm.Settings), config.ListDefaults()
				maps.DeleteFunc(vm.Settings, func(key, value string) bool {
					first := strings.Replace(itemNumber().ReplaceAllString(key, "[0]"), "networks[0]", "network", 1)
					return !all && value == defaults[first]
				})
				if printVM(c.out, vm); count > len(vm.Settings) {
					fmt.Fprintf(c.out, "  %d more have their defaults: --all lists them.\n", count-len(vm.Settings))
				}
			}
			return nil
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().BoolVar(&all, "all", false, "also list the settings that have their defaults")
	return cmd
}

var itemNumber = lazyre.New(`\[\d+\]`)

func fetchShown(ctx context.Context, socket client.Socket, args []string) (*shownVM, error) {
	site, err := socket.FetchOverview(ctx)
	if err != nil {
		return nil, err
	}
	if len(args) == 0 {
		if len(site.Guests) != 1 {
			return nil, usageError(fmt.Errorf("there are %d VMs: name one of those that colod status lists", len(site.Guests)))
		}
		args = []string{site.Guests[0].Status.Pair}
	}
	g, err := display.FindVM(site, args[0])
	if err != nil {
		return nil, err
	}
	vm := &shownVM{OverviewGuest: *g, Settings: map[string]string{}, Snapshots: []api.Snapshot{}}
	switch d, err := socket.FetchDetails(ctx, args[0], g.Status.Node); {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case err != nil: // the rest is still worth showing
		vm.NoSettings, vm.NoSnapshots = err.Error(), err.Error()
	default:
		vm.Snapshots, vm.NoSnapshots = append(vm.Snapshots, d.Snapshots...), d.NoSnapshots
		if n := len(d.Reports); n > 0 {
			vm.LastDivergence = &d.Reports[n-1]
		}
		vm.Settings = d.Settings
	}
	ctx, cancel := context.WithTimeout(ctx, client.AnswerTimeout)
	defer cancel()
	if list, err := fetchTimeline(ctx, socket.NewClient(), args[0], ""); err == nil { // the rest is still worth showing
		vm.LastTakeover = list.LastTakeover
	}
	return vm, nil
}
