package wiretext

import "strings"

// MetricsMark is the first word of a line with the role metrics in a file of tokens. Stored files
// have it, and a host of e72ed8ef refuses such a line without it.
const MetricsMark = "#+"

// FormatTokenLine returns a token's line in a file of tokens. value is its role and its hash.
func FormatTokenLine(name, value string) string {
	if strings.HasPrefix(value, "metrics ") {
		return MetricsMark + " " + name + " " + value
	}
	return name + " " + value
}
