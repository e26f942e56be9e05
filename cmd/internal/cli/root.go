// Package cli is the command line of colod: its commands, flags, output and exit codes.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/config"
	"colod/internal/exitcode"
	"colod/internal/util/termsafe"
)

// Short names of the exit codes.
const (
	exitOK          = exitcode.OK
	exitFailed      = exitcode.Failed
	exitUsage       = exitcode.Usage
	exitConfig      = exitcode.Config
	exitUnreachable = exitcode.Unreachable
)

// cli is what all commands share.
type cli struct {
	json    bool   // --json: one JSON object (or a stream of them) on standard output
	socket  string // --socket: path of the daemon's control socket
	version string // set by the linker; empty in other builds
	out     io.Writer
	err     io.Writer

	isContactLost atomic.Bool // the daemon has gone silent, and has not answered since
}

func usageError(err error) error  { return exitcode.UsageError(err) }
func configError(err error) error { return &exitcode.Error{Code: exitConfig, Err: err} }

// silentError ends a command with a code after it has said everything itself.
type silentError struct{ code int }

func (e *silentError) Error() string { return fmt.Sprintf("exit code %d", e.code) }

// Main runs the command line of this process and returns its exit code. SIGINT and SIGTERM cancel
// the command. With an empty version, colod takes the one in its build information.
func Main(version string) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return execute(ctx, version, os.Args[1:], os.Stdout, os.Stderr)
}

// execute runs one command line and returns the exit code.
func execute(ctx context.Context, version string, args []string, out, errOut io.Writer) int {
	answer := &output{to: out}
	if !isTerminal(out) { // commands that draw on a terminal need the *os.File itself
		out = answer
	}
	c := &cli{version: version, out: out, err: errOut}
	root := c.rootCommand()
	root.SetArgs(args)
	own := args // up to the command that "lab exec" is to run
	if i := slices.Index(args, "--"); i >= 0 {
		own = args[:i]
	}
	c.json = slices.Contains(own, "--json") // known also when the command line cannot be read
	root.SetOut(out)
	preferVMToVerb(ctx, root, args)
	root.SetErr(errOut)
	err := root.ExecuteContext(api.WithContactNotice(ctx, c.reportContact))
	code := c.report(explainNoSetup(err, c.socket, defaultConfig))
	if code == exitOK && answer.err != nil {
		fmt.Fprintf(errOut, "colod: the output is not complete: %v\n", answer.err)
		return exitFailed
	}
	return code
}

// reportContact says that the daemon has gone silent, or that it answers again.
func (c *cli) reportContact(isLost bool) {
	c.isContactLost.Store(isLost)
	if isTerminal(c.err) {
		fmt.Fprint(c.err, "\r\x1b[K") // over a line of progress
	}
	fmt.Fprintln(c.err, "colod:", client.DescribeContact(isLost))
}

// report shows err and turns it into the exit code.
func (c *cli) report(err error) int {
	if err == nil {
		return exitOK
	}
	if silent, ok := errors.AsType[*silentError](err); ok {
		return silent.code
	}
	code := exitFailed
	var coded *exitcode.Error
	if errors.As(err, &coded) {
		code = coded.Code
	} else if errors.Is(err, api.ErrLostContact) || c.isContactLost.Load() {
		code = exitUnreachable
	}
	var problems config.Problems
	isConfig := errors.As(err, &problems)
	if isConfig && coded == nil {
		code = exitUsage
	}
	if c.json {
		body := map[string]any{"message": err.Error(), "code": code}
		if isConfig {
			body["problems"] = problems
		}
		c.printJSON(map[string]any{"error": body})
		return code
	}
	if isConfig {
		fmt.Fprintln(c.err, termsafe.Text(err.Error()))
	} else {
		fmt.Fprintf(c.err, "colod: %s\n", termsafe.Text(err.Error()))
	}
	return code
}

// note tells a person on standard error what a command has done that its name does not say.
func (c *cli) note(format string, args ...any) {
	if !c.json {
		fmt.Fprintln(c.err, "note:", termsafe.Line(fmt.Sprintf(format, args...)))
	}
}

// noArgs and rangeArgs are cobra's checks with the exit code of wrong usage.
func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		meant := ""
		if near := suggestCommands(cmd, args[0]); len(near) > 0 {
			meant = fmt.Sprintf("did you mean %s? Or ", strings.Join(near, " or "))
		}
		kind := "unknown argument"
		if cmd.HasSubCommands() {
			kind = "unknown command"
		}
		return usageError(fmt.Errorf("%s %q; %ssee %s --help", kind, args[0], meant, cmd.CommandPath()))
	}
	return nil
}

func rangeArgs(lo, hi int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < lo || len(args) > hi {
			want := fmt.Sprintf("%d", lo)
			if hi != lo {
				want = fmt.Sprintf("%d to %d", lo, hi)
			}
			return usageError(fmt.Errorf("%d arguments given, %s wanted: %s", len(args), want, cmd.UseLine()))
		}
		return nil
	}
}
