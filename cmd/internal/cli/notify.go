package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/client"
	"colod/internal/util/termsafe"
)

func (c *cli) notifyCommand() *cobra.Command {
	test := &cobra.Command{
		Use:   "test",
		Short: "Send a test message, and show what the receivers answer",
		Long: `Test sends a message through each channel under notify in the configuration: mail, webhook and
command. The daemon sends it like a real one. Run it on each host. The exit status is 1 if a
channel fails.`,
		Example: "  colod notify test",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), 40*time.Second)
			defer cancel()
			a, err := c.client().TestNotify(ctx)
			if err != nil {
				return client.ExplainTimeout(err)
			}
			code := exitOK
			for _, t := range a.Tried {
				word := "sent"
				if !t.OK {
					word, code = "FAILED", exitFailed
				}
				if !c.json {
					fmt.Fprintf(c.out, "%s: %s: %s\n", safe(t.Way), word, termsafe.Line(t.Answer))
				}
			}
			if c.json {
				c.printJSON(a)
			}
			if code != exitOK {
				return &silentError{code}
			}
			return nil
		},
	}
	c.socketFlag(test)
	return group(&cobra.Command{Use: "notify", Short: "Test the notifications by mail, webhook and command"}, test)
}
