package cli

import (
	"io"
	"os"

	"github.com/mattn/go-isatty"
)

// output is standard output that is no terminal. It keeps the first error, so that a command fails
// if its output is cut off, for example by a full disk.
type output struct {
	to  io.Writer
	err error
}

func (o *output) Write(b []byte) (int, error) {
	n, err := o.to.Write(b)
	if o.err == nil {
		o.err = err
	}
	return n, err
}

// isTerminal reports whether what is written goes to a person's terminal.
func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && isatty.IsTerminal(f.Fd())
}

func (c *cli) terminal() bool { return isTerminal(c.out) }

// isInteractive reports whether a person can see a question and answer it. All three streams must
// be terminals: scripts and Ansible's modules often inherit one as their input.
func (c *cli) isInteractive(in io.Reader) bool {
	keys, ok := in.(*os.File)
	return ok && isTerminal(keys) && isTerminal(c.out) && isTerminal(c.err) && !c.json
}
