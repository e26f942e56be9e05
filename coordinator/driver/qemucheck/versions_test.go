package qemucheck

import (
	"strings"
	"testing"
)

func TestRefusal(t *testing.T) {
	fail := func(j *VersionJudge, times int, primary, secondary string) {
		for range times {
			j.CountFailure(Copy{Session: "s", Host: "b", Primary: primary, Secondary: secondary}, "broken pipe")
		}
	}
	for name, c := range map[string]struct {
		story func(*VersionJudge)
		want  string
	}{
		"never tried":        {story: func(*VersionJudge) {}},
		"two failures":       {story: func(j *VersionJudge) { fail(j, 2, "10.0.13", "12.0.0") }},
		"three failures":     {story: func(j *VersionJudge) { fail(j, 3, "10.0.13", "12.0.0") }, want: "QEMU 12.0.0 there cannot take the VM from QEMU 10.0.13 here"},
		"the same series":    {story: func(j *VersionJudge) { fail(j, 9, "10.0.13", "10.0.14") }},
		"an unknown version": {story: func(j *VersionJudge) { fail(j, 9, "10.0.13", "") }},
		"VM started again":   {story: func(j *VersionJudge) { fail(j, 3, "7.2.22", "12.0.0") }},
		"another QEMU there": {story: func(j *VersionJudge) { fail(j, 2, "10.0.13", "12.0.0"); fail(j, 2, "10.0.13", "12.1.0") }},
		"colod restarted":    {story: func(j *VersionJudge) { fail(j, 3, "10.0.13", "12.0.0"); j.Forget("b") }},
		"late last words": {story: func(j *VersionJudge) {
			fail(j, 3, "10.0.13", "12.0.0")
			j.ExplainFailure("b", "s", "unknown command")
			j.ExplainFailure("b", "earlier", "killed")
			fail(j, 1, "10.0.13", "12.0.0")
		}, want: "ended with: unknown command"},
	} {
		var j VersionJudge
		c.story(&j)
		if got := j.Refusal("b", "10.0.13"); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
		if got := j.Refusal("c", "10.0.13"); got != "" {
			t.Errorf("%s: another host is refused: %s", name, got)
		}
	}
}
