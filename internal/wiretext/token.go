package wiretext

import "strings"

// MetricsMark is the first word of a line with the role metrics in a file of tokens. Releases up to
// bbf56c3f refuse the whole file for a role that they do not know, but take this line for a
// comment.
const MetricsMark = "#+"

// FormatTokenLine returns a token's line in a file of tokens. value is its role and its hash.
func FormatTokenLine(name, value string) string {
	if strings.HasPrefix(value, "metrics ") {
		return MetricsMark + " " + name + " " + value
	}
	return name + " " + value
}
