package cli

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/pair"
)

func (c *cli) migrateCommand() *cobra.Command {
	var timeout time.Duration
	var to, role string
	var force bool
	cmd := &cobra.Command{
		Use:   "migrate [PAIR] --to NODE",
		Short: "Move a guest, or its secondary, to another node",
		Long: `Migrate moves a guest or its secondary to NODE. Connections continue.

If NODE runs the secondary, the guest moves there (as with colod switchover). Otherwise NODE
gets the secondary, in place of the present one. With --role primary the guest moves there
afterwards. If something fails, the guest keeps running, protected as before or unprotected.`,
		Example: "  colod migrate web1 --to c\n  colod migrate web1 --to c --role primary --timeout 10m",
		Args:    rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if to == "" {
				return usageError(errors.New("--to NODE is missing"))
			}
			if role == pair.Word(pair.Speaker.String()) {
				role = pair.Speaker.String()
			}
			if role != "" && role != "speaker" && role != "secondary" {
				return usageError(fmt.Errorf("--role %q is neither primary nor secondary", role))
			}
			return c.askFor(cmd.Context(), args, pair.OpMigrate, api.OpRequest{Target: to, Role: role, Force: force}, timeout)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().StringVar(&to, "to", "", "the node to move to")
	cmd.Flags().StringVar(&role, "role", "", "primary or secondary (default: primary if NODE runs the secondary, else secondary)")
	cmd.Flags().BoolVar(&force, "force", false, "move the guest also to a node that clients cannot reach, or whose disks are damaged")
	cmd.Flags().DurationVar(&timeout, "timeout", 10*time.Minute, "how long to wait for the outcome")
	return cmd
}

func (c *cli) switchoverCommand() *cobra.Command {
	var req api.OpRequest
	cmd := c.opCommand("switchover", pair.OpSwitchover, &req, "Move a guest to the node of its secondary",
		`Switchover moves the guest to the node of its secondary. Connections continue. The old VM ends
only after the new one has taken over. If the other node cannot take over, the guest continues
where it was.

It is refused if clients could not reach the guest there, but can here. With --force the guest
moves anyway. colod moves it back as soon as it is protected again, unless you switch
maintenance on.

It is also refused if colod disk verify has found damaged disks there. --force moves the guest to them.`,
		"  colod switchover web1\n  colod switchover web1 --json")
	cmd.Flags().BoolVar(&req.Force, "force", false, "move it also to a node that clients cannot reach, or whose disks are damaged")
	return cmd
}
