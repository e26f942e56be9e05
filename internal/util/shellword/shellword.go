// Package shellword writes words into commands that people are to type.
package shellword

import "strings"

// Quote quotes w for a POSIX shell, if that is needed.
func Quote(w string) string {
	if w != "" && !strings.ContainsAny(w, " \t\n\"'`$&|;<>()*?[]{}\\#~!") {
		return w
	}
	return "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
}
