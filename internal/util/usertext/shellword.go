package usertext

import "strings"

// This file writes words into commands that people are to type.

// QuoteWord quotes w for a POSIX shell, if that is needed.
func QuoteWord(w string) string {
	if w != "" && !strings.ContainsAny(w, " \t\n\"'`$&|;<>()*?[]{}\\#~!") {
		return w
	}
	return "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
}
