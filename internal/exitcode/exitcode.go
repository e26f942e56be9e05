// Package exitcode has the exit codes of colod, and errors that carry one.
package exitcode

import "errors"

// Exit codes of colod. They are a released interface.
const (
	OK          = 0
	Failed      = 1 // what was asked for did not work
	Usage       = 2 // wrong command line or configuration
	Unreachable = 3 // the daemon does not answer
	// Config is the code of colod run with a wrong configuration (EX_CONFIG, sysexits.h). It is the
	// service's RestartPreventExitStatus, because a restart does not help. It must not be 2,
	// because a Go program also exits with 2 when systemd's watchdog aborts it.
	Config = 78
)

// ErrInterrupted ends a command after Ctrl-C.
var ErrInterrupted = errors.New("interrupted")

// Error is an error with the exit code that it causes. Any other error causes [Failed].
type Error struct {
	Code int
	Err  error
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// UsageError marks err as a mistake in the command line or the configuration.
func UsageError(err error) error { return &Error{Code: Usage, Err: err} }
