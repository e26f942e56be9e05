package cli

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// addCommonFlags gives every command the flags that people type from habit: -y, and -o json where
// -o does not name a file.
func addCommonFlags(cmd *cobra.Command) {
	for _, below := range cmd.Commands() {
		addCommonFlags(below)
	}
	f := cmd.Flags()
	if f.Lookup("yes") == nil && f.ShorthandLookup("y") == nil {
		f.BoolP("yes", "y", false, "no effect: this command does not ask")
		f.Lookup("yes").Hidden = true
	}
	if f.Lookup("output") == nil && f.ShorthandLookup("o") == nil {
		f.VarP(outputFormat{cmd}, "output", "o", "text, or json as with --json")
		f.Lookup("output").Hidden = true
	}
}

// outputFormat is the value of -o. It sets the command's --json, which some commands have of their
// own.
type outputFormat struct{ cmd *cobra.Command }

func (outputFormat) String() string { return "" }
func (outputFormat) Type() string   { return "format" }

func (o outputFormat) Set(format string) error {
	switch format {
	case "json":
		return o.cmd.Flags().Set("json", "true")
	case "text", "table":
		return nil
	}
	return errors.New("the formats are text and json")
}

// explainFlagError reports an unknown command before its flags, which are unknown as well.
func explainFlagError(cmd *cobra.Command, err error) error {
	if before := cmd.Flags().Args(); cmd.HasSubCommands() && len(before) > 0 {
		if unknown := cmd.ValidateArgs(before[:1]); unknown != nil {
			return unknown
		}
	}
	return usageError(fmt.Errorf("%w; see %s --help", err, cmd.CommandPath()))
}

// refuseSecondValues makes a command's flags with one value refuse a second, different one.
// Otherwise the last would replace the first without a word.
func refuseSecondValues(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if _, isList := f.Value.(pflag.SliceValue); !isList && f.NoOptDefVal == "" {
			f.Value = &singleValue{Value: f.Value}
		}
	})
}

type singleValue struct {
	pflag.Value
	first *string
}

func (v *singleValue) Set(word string) error {
	if v.first != nil && *v.first != word {
		return fmt.Errorf("it takes one value, and already has %q; leave one out", *v.first)
	}
	v.first = &word
	return v.Value.Set(word)
}
