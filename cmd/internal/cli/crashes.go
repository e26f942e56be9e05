package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"colod/cmd/internal/cli/console"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/pair"
	"colod/internal/util/termsafe"
)

// crashLines is how much of the console of a crashed VM is shown.
const crashLines = 25

func (c vmCommands) crashesCommand() *cobra.Command {
	var id, picture string
	cmd := &cobra.Command{
		Use:   "crashes [VM]",
		Short: "Show the last crashes of a VM",
		Long: `Crashes lists the last crashes of a VM with vm.on_crash: reboot, and the last lines that its
console showed before the latest one. Each host keeps the last 5 crashes of its own copy.`,
		Example: "  colod crashes web1\n  colod crashes web1 --id \"$id\"     # an ID from the list\n  colod crashes web1 --screen crash.png",
		Args:    rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			name, err := c.answeringVM(cmd.Context(), args)
			if err != nil {
				return err
			}
			st, err := c.fetchStatus(cmd.Context(), []string{name})
			if err != nil {
				return err
			}
			vm := &st.Pairs[0]
			if len(vm.Crashes) == 0 && vm.Role == pair.NoRole.String() {
				// Without an answer of the primary's host, the text names the host that was asked.
				if there, err := c.fetchOverview(cmd.Context(), name); err == nil && !there.Stale {
					vm = &there.Status
				}
			}
			return c.showCrashes(cmd.Context(), vm, id, picture)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().StringVar(&id, "id", "", "show this crash instead of the latest one")
	cmd.Flags().StringVar(&picture, "screen", "", "save the picture of the VM's screen as this file (PNG)")
	return cmd
}

func (c vmCommands) showCrashes(ctx context.Context, p *api.PairStatus, id, picture string) error {
	if c.json && picture == "" {
		c.printJSON(map[string]any{"crashes": append([]api.Crash{}, p.Crashes...)})
		return nil
	}
	if len(p.Crashes) == 0 {
		if picture != "" || id != "" {
			return fmt.Errorf("host %s keeps no crash of %s", p.Node, p.Pair)
		}
		fmt.Fprintf(c.out, "host %s keeps no crash of %s\n", termsafe.Line(p.Node), termsafe.Line(p.Pair))
		return nil
	}
	i := 0
	if id != "" {
		if i = slices.IndexFunc(p.Crashes, func(x api.Crash) bool { return x.ID == id }); i < 0 {
			return fmt.Errorf("host %s keeps no crash %s of %s: colod crashes %s lists those that it keeps", p.Node, id, p.Pair, p.Pair)
		}
	}
	if picture != "" {
		return c.savePicture(ctx, p.Pair, p.Crashes[i].ID, picture)
	}
	for _, x := range p.Crashes {
		screen := ""
		if x.Screen {
			screen = ", with a picture of the screen"
		}
		fmt.Fprintf(c.out, "%s  %s%s\n", termsafe.Line(x.ID), termsafe.Line(x.What), screen)
	}
	var b bytes.Buffer
	if err := c.client().CrashFile(ctx, p.Pair, p.Crashes[i].ID, "console.log", &b); err != nil {
		return client.MarkUnreachable(err)
	}
	lines := strings.Split(strings.TrimRight(strings.ReplaceAll(console.StripControls(b.String()), "\r", ""), "\n"), "\n")
	fmt.Fprintf(c.out, "\nEnd of the console's log, which is in %s:\n", termsafe.Line(p.Crashes[i].Dir))
	for _, l := range lines[max(0, len(lines)-crashLines):] {
		fmt.Fprintf(c.out, "  %s\n", l)
	}
	return nil
}

// savePicture writes to a file that does not exist yet.
func (c vmCommands) savePicture(ctx context.Context, vm, id, path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("save the picture: %w", err)
	}
	err = client.MarkUnreachable(c.client().CrashFile(ctx, vm, id, "screen.png", f))
	if err = errors.Join(err, f.Close()); err != nil {
		_ = os.Remove(path)
		return err
	}
	if c.json {
		c.printJSON(map[string]string{"screen": path})
		return nil
	}
	fmt.Fprintf(c.out, "the picture is in %s\n", termsafe.Line(path))
	return nil
}
