package cli

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/configfile"
	"colod/cmd/internal/admin/doctor"
	"colod/coordinator/config"
)

// defaultConfig is where the daemon looks for its configuration.
const defaultConfig = "/etc/colod/colod.yaml"

func (c *cli) configCommand() *cobra.Command {
	check := &cobra.Command{
		Use:   "check [FILE]",
		Short: "Check a configuration file and name everything that is wrong with it",
		Example: `  colod config check /etc/colod/colod.yaml
  colod config check colod.yaml --json`,
		Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			path := defaultConfig
			if len(args) == 1 {
				path = args[0]
			}
			cfg, found, err := configfile.Check(cmd.Context(), path)
			if err != nil {
				return usageError(err)
			}
			warnings := slices.Concat(found, cfg.Restrictions(), cfg.RandomNumberCosts())
			if what, cure := doctor.Authority(cfg); what != "" {
				warnings = slices.Insert(warnings, 0, config.Problem{File: path, Key: "arbiter.etcd.ca", What: what, Cure: cure})
			}
			if c.json {
				out := map[string]any{"file": path, "ok": true, "node": cfg.Node, "pairs": len(cfg.Pairs)}
				if len(warnings) > 0 {
					out["warnings"] = warnings
				}
				c.printJSON(out)
				return nil
			}
			for _, w := range warnings {
				fmt.Fprintf(c.err, "warning: %s: %s; %s\n", w.Key, w.What, w.Cure)
			}
			fmt.Fprintf(c.out, "%s: correct (host %s, %s)\n", path, cfg.Node, countOf(len(cfg.Pairs), "VM"))
			return nil
		},
	}
	example := &cobra.Command{
		Use:     "example",
		Short:   "Print a complete configuration file with every key explained",
		Example: `  colod config example > /etc/colod/colod.yaml`,
		Args:    noArgs,
		RunE: func(*cobra.Command, []string) error {
			_, err := fmt.Fprint(c.out, config.Example())
			return err
		},
	}
	schema := &cobra.Command{
		Use:     "schema",
		Short:   "Print the JSON Schema of the configuration file, for editors",
		Example: `  colod config schema > colod.schema.json`,
		Args:    noArgs,
		RunE: func(*cobra.Command, []string) error {
			_, err := c.out.Write(config.Schema())
			return err
		},
	}
	return group(&cobra.Command{Use: "config", Short: "Check or change a configuration file, or print an example"}, check, example, schema, c.configAddCommand(), c.configRemoveCommand(), c.configSaveCommand())
}
