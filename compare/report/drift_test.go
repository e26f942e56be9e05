package report

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
)

// TestSavingThatNeedsCheckpoints: twenty responses differ in the date alone, and one more in
// something else.
func TestSavingThatNeedsCheckpoints(t *testing.T) {
	const end = "Content-Length: 0\r\n\r\n"
	const cookie, longer = "Set-Cookie: s=«abc|xyz»\r\n" + end, "Set-Cookie: s=«abc|wxyz»\r\n" + end
	dated := collect(t, Options{}, makeDivergence(datedHead+end, 80))
	for name, c := range map[string]struct {
		other          string
		port           uint16
		sameRequest    int // of the twenty
		date, together string
	}{
		"a cookie":                    {datedHead + cookie, 80, 20, "at most 20", "at most 20"},
		"a cookie without the date":   {"HTTP/1.1 200 OK\r\n" + cookie, 80, 20, "at most 20", "at most 20"},
		"an identifier":               {datedHead + "X-Id: «1|2»\r\n" + end, 80, 20, "at most 20", "at most 20"},
		"a cookie that no rule hides": {datedHead + longer, 80, 20, "at most 20", "at most 20"},
		"which differs first":         {"HTTP/1.1 200 OK\r\n" + longer, 80, 20, "at most 20", "at most 20"},
		"a time":                      {datedHead + "Content-Length: 8\r\n\r\n10:00:0«1|2»", 80, 20, "20", "21"},
		"another request":             {datedHead + cookie, 80, 0, "20", "20"},
		"a rare request":              {datedHead + cookie, 80, 2, "20", "20"},
		"another service":             {datedHead + cookie, 8080, 20, "20", "20"},
	} {
		all := []*Report{collect(t, Options{}, makeDivergence(c.other, c.port))}
		for i := range 20 {
			r := *dated
			if i >= c.sameRequest {
				r.Request = "GET /news"
			}
			all = append(all, &r)
		}
		out := new(strings.Builder)
		must.OK(t, WriteSummary(out, Summarize(slices.Values(all), time.Time{}, time.Time{})))
		for _, want := range []string{"saved " + c.date + ` of \d+ divergences.*\n.*=\{name: date-80,`, "together would have saved " + c.together + " "} {
			if !regexp.MustCompile(want).MatchString(out.String()) {
				t.Errorf("%s: want %s in:\n%s", name, want, out)
			}
		}
		if isLimit := c.date != "20"; strings.Contains(out.String(), "At most means") != isLimit || isLimit && strings.Contains(out.String(), "It would have saved 20 ") {
			t.Errorf("%s: the words around the figures do not match them:\n%s", name, out)
		}
	}
}
