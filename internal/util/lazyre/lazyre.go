// Package lazyre compiles regular expressions at their first use. A command such as
// colod status needs none of them, and compiling all took a tenth of its time.
package lazyre

import (
	"regexp"
	"sync"
)

// New returns a function that returns the compiled expression. It panics at the first use
// if the expression is wrong.
func New(expr string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
}
