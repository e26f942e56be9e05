package supervise

import (
	"strings"
	"testing"
	"time"
)

func TestSickHost(t *testing.T) {
	const ms = time.Millisecond
	starved, dying := usage{ran: 30 * ms, queued: 970 * ms}, usage{disk: diskWork{980 * ms, 4, 16 << 10}}
	for name, c := range map[string]struct {
		usage
		Awaits
		part    string
		seconds int
	}{
		"a starved secondary":            {starved, Awaits{IsSecondary: true}, "processor", 9},
		"a starved primary":              {starved, Awaits{}, "processor", 22},
		"one that is being copied":       {starved, Awaits{Copying: true}, "processor", 9},
		"a dying disk during a copy":     {dying, Awaits{Copying: true}, "", 0},
		"one that is to be kept":         {starved, Awaits{IsSecondary: true, KeepSlow: true}, "", 0},
		"a busy host":                    {usage{ran: 200 * ms, queued: 800 * ms}, Awaits{IsSecondary: true}, "", 0},
		"an idle VM there":               {usage{ran: ms, queued: 300 * ms}, Awaits{IsSecondary: true}, "", 0},
		"a host that swaps":              {usage{ran: 20 * ms, faults: 100, isBlocked: true}, Awaits{IsSecondary: true}, "memory", 8},
		"one that swaps a little":        {usage{ran: 600 * ms, faults: 100, isBlocked: true}, Awaits{IsSecondary: true}, "", 0},
		"a dying disk":                   {dying, Awaits{}, "disk", 12},
		"the other host's":               {dying, Awaits{Request: 1}, "", 0},
		"a spinning disk":                {usage{isBlocked: true, disk: diskWork{1000 * ms, 100, 400 << 10}}, Awaits{}, "", 0},
		"bulk writes in a deep queue":    {usage{disk: diskWork{time.Minute, 10, 10 << 20}}, Awaits{}, "", 0},
		"a disk behind a starved thread": {usage{ran: 30 * ms, queued: 970 * ms, disk: dying.disk}, Awaits{}, "processor", 22},
	} {
		var j HangJudge
		reason, seconds := "", 0
		for now := HangLook; now < 5*time.Minute && seconds == 0; now += HangLook {
			v := vitals{Answered: true, Awaits: c.Awaits}
			if v.Request *= uint64(now); now%strainLook == 0 {
				v.usage = c.usage
				v.usage.span = strainLook
			}
			if why, by := j.Look(now, v); by != Nothing {
				reason, seconds = why, int(now/time.Second)
			}
		}
		if seconds != c.seconds || !strings.Contains(reason, c.part) {
			t.Errorf("%s: %q after %d s, want %q after %d s", name, reason, seconds, c.part, c.seconds)
		}
	}
}
