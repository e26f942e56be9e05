package notify

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"colod/coordinator/health/alerts"
	"colod/internal/test/must"
)

// TestAlertStories plays a finding that holds (+), is quiet (q) or is absent (-) for some seconds.
// R restarts colod.
func TestAlertStories(t *testing.T) {
	warning := alerts.Condition{Severity: alerts.Warning, For: time.Minute}
	for name, c := range map[string]struct {
		condition   alerts.Condition
		story, want string
	}{
		"the witness reboots":    {warning, "+200 -600", ""},
		"the witness dies":       {warning, "+900 -600", "301 begins, 961 resolved"},
		"for days":               {warning, "+180000", "301 begins, 86701 reminder, 173101 reminder"},
		"restart while it holds": {warning, "+900 R0 -40 +900 -600", "301 begins, 1901 resolved"},
		"repaired while off":     {warning, "+900 R0 -600", "301 begins, 961 resolved"},
		"another message covers": {warning, "q900 -600", ""},
		"quiet is not resolved":  {warning, "+400 q900 -600", "301 begins, 1361 resolved"},
		"flapping":               {warning, strings.Repeat("+20 -20 ", 100) + "-600", "321 begins, 4041 resolved"},
		"again":                  {warning, "+400 -600 +400 -600", "301 begins, 461 resolved, 1301 begins, 1521 resolved"},
		"critical":               {alerts.Condition{Severity: alerts.Critical, For: 2 * time.Minute}, "+200", "121 begins"},
		"long by nature":         {alerts.Condition{Severity: alerts.Warning, For: 4 * time.Hour}, "+15000", "14401 begins"},
		"once":                   {alerts.Condition{Severity: alerts.Warning, Once: true}, "+90000 -600 +10", "1 begins, 90601 begins"},
	} {
		tracker, second := newAlertTracker(5*time.Minute, nil), 0
		var sent []string
		for part := range strings.FieldsSeq(c.story) {
			var findings []alerts.Finding
			switch part[0] {
			case '+', 'q':
				findings = []alerts.Finding{{Condition: &c.condition, Key: "k", Quiet: part[0] == 'q'}}
			case 'R':
				b, err := json.Marshal(tracker.stored())
				must.OK(t, err)
				var stored map[string]trackedAlert
				must.OK(t, json.Unmarshal(b, &stored))
				tracker = newAlertTracker(5*time.Minute, stored)
			}
			var seconds int
			fmt.Sscan(part[1:], &seconds)
			for range seconds {
				second++
				for _, a := range tracker.step(start.Add(time.Duration(second)*time.Second), findings) {
					kind := "begins"
					if a.Resolved {
						kind = "resolved"
					} else if a.Reminder {
						kind = "reminder"
					}
					sent = append(sent, fmt.Sprint(second, " ", kind))
				}
			}
		}
		if got := strings.Join(sent, ", "); got != c.want {
			t.Errorf("%s: sent %q, want %q", name, got, c.want)
		}
	}
}
