package cli

import (
	"fmt"
	"os"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"colod/internal/test/released"
)

// TestReleasedCommands: a script of a release finds its commands, by name or alias, and their flags
// with the same defaults.
func TestReleasedCommands(t *testing.T) {
	released.Keep(t, offered((&cli{out: os.Stdout, err: os.Stderr}).rootCommand(), ""))
}

// offered has one line for each way to call c and the commands below it, and one for each flag
// there.
func offered(c *cobra.Command, above string) []string {
	var lines []string
	for _, name := range append([]string{c.Name()}, c.Aliases...) {
		call := above + name
		lines = append(lines, call)
		flag := func(f *pflag.Flag) {
			value := f.DefValue
			if _, is := f.Value.(typedDuration); is { // its DefValue is only the help's text
				value = f.Value.String()
			}
			lines = append(lines, fmt.Sprintf("%s -%s --%s %s %q", call, f.Shorthand, f.Name, f.Value.Type(), value))
			if f.Shorthand != "" { // a release may have had only the long name
				lines = append(lines, fmt.Sprintf("%s - --%s %s %q", call, f.Name, f.Value.Type(), value))
			}
		}
		c.LocalFlags().VisitAll(flag)
		c.InheritedFlags().VisitAll(flag)
		for _, below := range c.Commands() {
			lines = append(lines, offered(below, call+" ")...)
		}
	}
	return lines
}
