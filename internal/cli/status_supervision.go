package cli

import (
	"fmt"
	"io"
	"strings"

	"colod/coordinator/api"
	"colod/internal/cli/display"
	"colod/internal/util/termsafe"
)

// printSupervision writes how the watched parts of the node are: one line if all
// are well, and one more for each that is not.
func printSupervision(w io.Writer, parts []api.SupervisedPart) {
	if len(parts) == 0 {
		return
	}
	count := map[string]int{}
	for _, p := range parts {
		count[p.State]++
	}
	words := []string{fmt.Sprintf("%d parts", len(parts))}
	for _, state := range []string{"ok", "new", "suspect", "failed"} {
		if n := count[state]; n > 0 {
			words = append(words, fmt.Sprintf("%d %s", n, state))
		}
	}
	fmt.Fprintf(w, "\nsupervision: %s\n", strings.Join(words, ", "))
	for _, line := range display.FormatFailedParts(parts) {
		fmt.Fprintf(w, "  %s\n", termsafe.Line(line))
	}
}
