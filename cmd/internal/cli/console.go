package cli

import (
	"errors"

	"github.com/spf13/cobra"

	"colod/cmd/internal/cli/console"
)

func (c *cli) consoleCommand() *cobra.Command {
	var log bool
	cmd := &cobra.Command{
		Use:   "console [VM]",
		Short: "Use a VM's serial console",
		Long: `Console connects your terminal to the VM's first serial port. Run it on either host:
colod finds the primary. The console begins with the last lines that the VM printed.
Press Ctrl-] to leave.

After a takeover, the console continues on the new primary, and one line says so. The
last second of your input can be lost.

Several people can use a console at the same time. All see the same output, and all can
type.

Without a terminal, console sends its standard input to the VM. It exits when the
input has ended and the VM has printed nothing for a second.

With --log, it prints the log of the VM's output and exits. The log is emptied at 8 MiB,
except for its last MiB. A host loses its log when it reboots.

A serial port does not know the size of your terminal. If an editor uses only a part of
the window, run stty rows 50 cols 160 in the VM.`,
		Example: `  colod console web1
  colod console web1 --log
  echo reboot | colod console web1`,
		Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if c.json {
				return usageError(errors.New("a console is text; omit --json"))
			}
			ctx := cmd.Context()
			name, err := c.answeringVM(ctx, args)
			if err != nil {
				return err
			}
			if log {
				return c.newConsole(name).PrintLog(ctx, c.terminal())
			}
			return c.newConsole(name).Attach(ctx, cmd.InOrStdin())
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().BoolVar(&log, "log", false, "print the log of the VM's output and exit")
	return cmd
}

func (c *cli) newConsole(vm string) *console.VM {
	return &console.VM{Daemon: c.daemon(), Name: vm, Out: c.out, Err: c.err}
}
