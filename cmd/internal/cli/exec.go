package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/internal/exitcode"
	"colod/internal/util/termsafe"
)

// exitNoResult is the exit status of colod exec without a complete result. As with ssh, it is one
// that commands rarely have.
const exitNoResult = 255

func (c *cli) execCommand() *cobra.Command {
	var withStdin bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "exec VM -- COMMAND [ARG...]",
		Short: "Run a command in a VM, through its guest agent",
		Long: `Exec runs a program in the VM as the user of qemu-guest-agent, which is usually root. The VM needs no
network for that. No shell reads the arguments, so write sh -c '...' for a pipe or a variable.

The output appears when the program has ended, up to 16 MiB. The exit status is the program's, or 255
if colod has no complete result. After Ctrl-C or --timeout, the program keeps running in the VM.
The audit log gets the program's name, but not its arguments. The agent writes them into the VM's own
log, so pass a password with --stdin.

A takeover, a move or a reboot before the result leaves it unknown whether the program has done its
work. colod never starts the program again.`,
		Example: "  colod exec web1 -- uname -a",
		Args: func(cmd *cobra.Command, args []string) error {
			// Without the dashes, colod would take a flag of the command, such as -y, for its own.
			if cmd.ArgsLenAtDash() != 1 || len(args) < 2 {
				return usageError(errors.New("write the VM, two dashes and the command, such as colod exec web1 -- uname -a"))
			}
			if slices.ContainsFunc(args, func(arg string) bool { return !utf8.ValidString(arg) }) {
				return usageError(errors.New("the guest agent takes only arguments in UTF-8; pass other data with --stdin"))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			req := api.ExecRequest{Command: args[1:]}
			if withStdin {
				req.Stdin, err = readStdin(cmd.Context(), cmd.InOrStdin())
			}
			var result *api.ExecResult
			if err == nil {
				result, err = c.execInVM(cmd.Context(), args[0], req, timeout)
			}
			if err == nil {
				err = c.showExecResult(result)
			}
			switch {
			case err != nil:
				return &exitcode.Error{Code: exitNoResult, Err: fmt.Errorf("exec %s: %w", args[0], err)}
			case result.Truncated, result.ExitCode < 0, result.ExitCode > exitNoResult: // Windows has larger ones
				return &silentError{exitNoResult}
			}
			return &silentError{int(result.ExitCode)}
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().BoolVarP(&withStdin, "stdin", "i", false, "give the program colod's standard input, up to 1 MiB")
	cmd.Flags().DurationVar(&timeout, "timeout", 0, "how long to wait for the program (default: no limit)")
	return cmd
}

// readStdin reads all of the input, because the guest agent wants it before the command starts.
func readStdin(ctx context.Context, in io.Reader) ([]byte, error) {
	var data []byte
	read := make(chan error, 1)
	go func() {
		var err error
		data, err = io.ReadAll(io.LimitReader(in, api.MaxStdin+1))
		read <- err
	}()
	select {
	case <-ctx.Done():
		return nil, exitcode.ErrInterrupted
	case err := <-read:
		if len(data) > api.MaxStdin {
			err = errors.New("the command was not started: the standard input has more than 1 MiB; copy larger files with scp")
		}
		return data, err
	}
}

func (c *cli) execInVM(ctx context.Context, vm string, req api.ExecRequest, timeout time.Duration) (*api.ExecResult, error) {
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	// If this question fails, it is certain that the command was not started.
	if _, err := c.daemon().FindVMStatus(ctx, vm); err != nil {
		return nil, err
	}
	result, err := c.client().Exec(ctx, vm, req)
	if unknown, ok := errors.AsType[*api.UnknownResultError](err); ok && ctx.Err() != nil {
		if unknown.Cause = exitcode.ErrInterrupted; errors.Is(ctx.Err(), context.DeadlineExceeded) {
			unknown.Cause = fmt.Errorf("%s have passed (--timeout)", timeout)
		}
		if unknown.PID != 0 {
			err = fmt.Errorf("%w as process %d of the VM", err, unknown.PID)
		}
	}
	return result, err
}

// showExecResult prints a command's two outputs. A file or a pipe gets their bytes, and a terminal
// gets control characters written out.
func (c *cli) showExecResult(result *api.ExecResult) error {
	write := func(to io.Writer, data []byte) error {
		if isTerminal(to) {
			var text []byte
			for line := range strings.Lines(strings.ReplaceAll(string(data), "\r\n", "\n")) {
				text = append(text, termsafe.Text(line)...)
			}
			data = text
		}
		if len(data) == 0 {
			return nil
		}
		_, err := to.Write(data)
		return err
	}
	if c.json {
		c.printJSON(result)
		return nil
	}
	if err := errors.Join(write(c.out, result.Stdout), write(c.err, result.Stderr)); err != nil {
		return fmt.Errorf("the command has ended with status %d, but its output is not complete: %w", result.ExitCode, err)
	}
	if result.Truncated {
		return fmt.Errorf("the command has ended with status %d, but the guest agent keeps only 16 MiB of its output; write more into a file", result.ExitCode)
	}
	return nil
}
