package cli

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"colod/internal/util/usertext"
)

// This file lets all flags for durations accept the forms of the configuration, such as 5min or 7d.

// typedDuration is a flag that reads a duration as the configuration does.
type typedDuration struct{ pflag.Value }

func (f typedDuration) Set(text string) error {
	d, err := usertext.ParseDuration(text)
	if err != nil {
		return err
	}
	return f.Value.Set(d.String())
}

// acceptTypedDurations makes a typedDuration of each duration flag of cmd, and of the commands
// below it.
func acceptTypedDurations(cmd *cobra.Command) {
	for _, flags := range []*pflag.FlagSet{cmd.Flags(), cmd.PersistentFlags()} {
		flags.VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() == "duration" {
				f.Value = typedDuration{f.Value}
				if f.DefValue == "0s" {
					f.DefValue = "0" // the help leaves out this default of a type that pflag does not know
				}
			}
		})
	}
	for _, below := range cmd.Commands() {
		acceptTypedDurations(below)
	}
}
