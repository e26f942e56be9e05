// Package generated keeps a part of a page of the manual equal to what a test makes from the code.
// The part stands between two comments, and the first one has the command that writes it:
//
//	<!-- alerts: go test ./coordinator/health/alerts -update -->
//	<!-- end of alerts -->
package generated

import (
	"os"
	"regexp"
	"testing"

	"github.com/google/go-cmp/cmp"

	"colod/internal/test/must"
)

// CheckPart fails the test unless the named part of the page is want. With update, it writes the
// part instead.
func CheckPart(t *testing.T, page, name, want string, update bool) {
	t.Helper()
	data, err := os.ReadFile(page)
	must.OK(t, err)
	text, quoted := string(data), regexp.QuoteMeta(name)
	at := regexp.MustCompile(`(?s)<!-- ` + quoted + `: ([^\n]+) -->\n(.*?)<!-- end of ` + quoted + ` -->`).FindStringSubmatchIndex(text)
	if at == nil {
		t.Fatalf("%s has no part %q", page, name)
	}
	command, begin, end := text[at[2]:at[3]], at[4], at[5]
	if update {
		must.OK(t, os.WriteFile(page, []byte(text[:begin]+want+text[end:]), 0o644))
	} else if diff := cmp.Diff(want, text[begin:end]); diff != "" {
		t.Errorf("%s is out of date; run %s (-code +page):\n%s", page, command, diff)
	}
}
