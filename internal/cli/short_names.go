package cli

import (
	"colod/internal/admin/daemon"
	"colod/internal/admin/exitcode"
	"colod/internal/cli/display"
	"colod/internal/util/bytesize"
)

// Short names that the report commands use.
var (
	errInterrupted = exitcode.ErrInterrupted
	reached        = daemon.MarkUnreachable
	size           = bytesize.Format
	counts         = display.FormatCounts
)
