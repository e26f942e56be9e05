package cli

import (
	"errors"
	"fmt"
	"net"
	"os/exec"

	"github.com/spf13/cobra"

	"colod/cmd/internal/cli/console"
	"colod/coordinator/api"
	"colod/coordinator/client"
)

func (c *cli) vncCommand() *cobra.Command {
	var port uint16
	var path string
	var view bool
	cmd := &cobra.Command{
		Use:   "vnc [VM]",
		Short: "Show a VM's screen in a VNC viewer",
		Long: `Vnc opens a port on this host's loopback address. Any VNC viewer that connects to it shows
the VM's screen and sends it keyboard and mouse. Run it on either host: colod finds the
primary. Press Ctrl-C to stop.

A takeover disconnects the viewer. Connect again to the same port. With --viewer, vnc
starts a viewer, and starts it again after a takeover.

Only your own programs can connect, including your ssh tunnel. With --unix, vnc opens a
unix socket instead of a port.

The VM needs vm.screen: true. If your pointer and the VM's drift apart, add a tablet to
vm.args: -device virtio-tablet-pci.`,
		Example: `  colod vnc web1
  colod vnc web1 --viewer
  colod vnc web1 --port 5901
  colod vnc web1 --unix ~/web1.vnc`,
		Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if path != "" && (port != 0 || view) {
				return usageError(errors.New("--unix cannot be used with --port or --viewer"))
			}
			ctx := cmd.Context()
			name, err := c.answeringVM(ctx, args)
			if err != nil {
				return err
			}
			// A VM without a screen is reported here, where a person reads it, and not to a
			// viewer.
			first, err := c.client().Screen(ctx, name)
			if err != nil && !errors.Is(err, api.ErrNotNow) {
				return client.MarkUnreachable(fmt.Errorf("screen of %s: %w", name, err))
			}
			if err == nil {
				first.Close()
			}
			var ln net.Listener
			if path != "" {
				ln, err = console.ListenUnix(path)
			} else {
				ln, err = console.ListenLoopback(port)
			}
			if err != nil {
				return err
			}
			defer ln.Close()
			var viewer *exec.Cmd
			if view {
				if viewer, err = console.FindViewer(ln.Addr().(*net.TCPAddr)); err != nil {
					return err
				}
			}
			if c.json {
				c.printJSON(map[string]string{"pair": name, "network": ln.Addr().Network(), "address": ln.Addr().String()})
			} else {
				fmt.Fprintf(c.out, "connect a VNC viewer to %s to see the screen of %s; press Ctrl-C to stop\n", ln.Addr(), name)
			}
			return c.newConsole(name).ServeScreen(ctx, ln, viewer)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().Uint16Var(&port, "port", 0, "port of the loopback address (default: the first free one from 5901)")
	cmd.Flags().StringVar(&path, "unix", "", "path of a unix socket to open instead of a port")
	cmd.Flags().BoolVar(&view, "viewer", false, "start a viewer: vncviewer, remote-viewer or gvncviewer")
	return cmd
}
