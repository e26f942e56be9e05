package supervise

import (
	"strings"
	"testing"
	"time"

	"colod/coordinator/driver/supervise/lag"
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
		"one that is stopped":            {usage{isStopped: true}, Awaits{IsSecondary: true}, "stopped", 8},
		"a dying disk":                   {dying, Awaits{}, "disk", 12},
		"the other host's":               {dying, Awaits{Request: 1}, "", 0},
		"a spinning disk":                {usage{disk: diskWork{1000 * ms, 100, 400 << 10}}, Awaits{}, "", 0},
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

// TestOnlyAFasterSecondaryOvertakes: a starved primary learns whether the other host would do
// better.
func TestOnlyAFasterSecondaryOvertakes(t *testing.T) {
	for name, c := range map[string]struct {
		secondary, primary uint64 // answers a second that each has first
		turn               lag.Turn
		want               bool
	}{
		"it answers first":            {2, 0, lag.NoCheckpoint, true},
		"both are alike":              {2, 2, lag.NoCheckpoint, false},
		"nobody asks":                 {0, 0, lag.NoCheckpoint, false},
		"checkpoints wait for it too": {2, 0, lag.OtherTurn, false},
	} {
		var j HangJudge
		for second := range uint64(30) {
			for look := range strainLook / HangLook {
				v := vitals{Answered: true,
					Session: lag.Session{Name: "s", Checkpoints: 1, Turn: c.turn, SecondaryFirst: second * c.secondary, PrimaryFirst: second * c.primary}}
				if look == 0 {
					v.usage = usage{span: strainLook, queued: strainLook}
				}
				j.Look(time.Duration(second)*time.Second+look*HangLook, v)
			}
		}
		if j.verdict.Part != lag.OwnProcessor || j.verdict.IsOvertaken != c.want {
			t.Errorf("%s: %+v", name, j.verdict)
		}
	}
}
