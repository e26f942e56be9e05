package cli

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"
)

// buildVersion returns the version that the linker set, else the module's, else "devel".
func (c *cli) buildVersion() string {
	if c.version != "" {
		return c.version
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" && info.Main.Version != "(devel)" {
		return info.Main.Version
	}
	return "devel"
}

func (c *cli) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: `  colod version --json`,
		Args:    noArgs,
		RunE:    func(*cobra.Command, []string) error { return c.printVersion() },
	}
}

func (c *cli) printVersion() error {
	if c.json {
		c.printJSON(map[string]any{"version": c.buildVersion(), "go": runtime.Version(), "os": runtime.GOOS, "arch": runtime.GOARCH})
		return nil
	}
	_, err := fmt.Fprintf(c.out, "colod %s (%s, %s/%s)\n", c.buildVersion(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
	return err
}
