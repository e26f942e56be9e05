// Package flaghelp makes the help of a program show a switch as people type it.
package flaghelp

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// plainValue hides the method IsBoolFlag, for which pflag prints --yes[=true|false].
type plainValue struct{ pflag.Value }

// Simplify makes the help of root, and of all commands below it, print a switch as --yes.
func Simplify(root *cobra.Command) {
	usual := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		// Cobra adds some flags and commands only while it runs.
		SimplifyFlags(cmd.LocalFlags())
		SimplifyFlags(cmd.InheritedFlags())
		return usual(cmd)
	})
}

// SimplifyFlags does the same for a program that prints these flags itself.
func SimplifyFlags(flags *pflag.FlagSet) {
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() == "bool" {
			f.Value = plainValue{f.Value}
		}
	})
}
