package cli

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/pair"
)

func (c vmCommands) migrateCommand() *cobra.Command {
	var timeout time.Duration
	var to, role string
	var force bool
	cmd := &cobra.Command{
		Use:   "migrate VM [HOST]",
		Short: "Move a running VM to another host",
		Long: `Migrate moves a running VM to HOST, or without HOST to the host of its secondary. Connections
continue. The VM is unprotected until it has been copied again. If the move fails, the VM keeps
running where it was.

With more than two hosts, "--to HOST --role secondary" moves only the secondary. --to without
--role does that too, unless HOST has the secondary already. In that case it moves the VM.

The move is refused if clients could not reach the VM on that host, or if its disks there are damaged.
--force moves it anyway. colod moves a VM that clients cannot reach back as soon as it is protected
again, unless maintenance is on.`,
		Example: `  colod migrate web1
  colod migrate web1 b
  colod migrate web1 --to c
  colod migrate web1 --to c --role primary --timeout 10m`,
		Args: rangeArgs(0, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) == 2 && to != "":
				return usageError(errors.New("the host is named twice: leave --to out"))
			case len(args) == 2 && args[1] != "":
				args, to, role = args[:1], args[1], cmp.Or(role, "primary")
			case to == "" && (len(args) != 1 || role != "" || cmd.Flags().Changed("to")):
				return usageError(errors.New("name the VM and the host, such as colod migrate web1 b"))
			case to == "":
				return c.askFor(cmd.Context(), args, pair.OpSwitchover, api.OpRequest{Force: force}, timeout)
			}
			switch role {
			case "", "secondary":
			case "primary":
				role = pair.Primary.String()
			default:
				return usageError(fmt.Errorf("--role %q is neither primary nor secondary", role))
			}
			return c.askFor(cmd.Context(), args, pair.OpMigrate, api.OpRequest{Target: to, Role: role, Force: force}, timeout)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().StringVar(&to, "to", "", "host that gets the role that it does not have yet")
	cmd.Flags().StringVar(&role, "role", "", "what the host gets: primary or secondary")
	cmd.Flags().BoolVar(&force, "force", false, "move the VM also to a host that clients cannot reach, or whose disks are damaged")
	for _, habit := range []string{"live", "online"} { // of virsh and qm
		cmd.Flags().Bool(habit, true, "no effect: the VM keeps running anyway")
		cmd.Flags().Lookup(habit).Hidden = true
	}
	cmd.Flags().DurationVar(&timeout, "timeout", 10*time.Minute, "how long to wait for the outcome")
	return cmd
}
