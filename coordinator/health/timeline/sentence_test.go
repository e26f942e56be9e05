package timeline

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestSentences(t *testing.T) {
	for want, f := range map[string]Fact{
		"web1 moved to host b at 03:14, because host a stopped answering. Clients waited 0.4 s. Connections stayed open.": {Kind: Moved, Cause: HostLost, Waited: 412 * time.Millisecond},
		"web1 moved to host b at 03:14, because its copy on host a stopped responding. Connections stayed open.":          {Kind: Moved, Cause: Hung},
		"web1 moved to host b at 03:14 on request. Clients waited less than 0.1 s. Connections stayed open.":              {Kind: Moved, Cause: Request, Waited: time.Millisecond},
		"web1 moved to host b at 03:14, for an unknown reason. Connections stayed open.":                                  {Kind: Moved, Cause: "of a later release"},
		"Snapshot {vm} of web1 was taken.": {Kind: SnapshotTaken, Detail: "{vm}"},
	} {
		f.VM, f.Host, f.CauseHost = "web1", "b", "a"
		e := Describe(f)
		e.Time = time.Date(2026, 1, 1, 2, 14, 7, 0, time.UTC)
		if got := e.Sentence(time.FixedZone("", 3600)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		if e.IsTakeover() != (f.Kind == Moved && f.Cause != Request) {
			t.Errorf("%q: takeover is %t", want, e.IsTakeover())
		}
	}
	if e := Describe(Fact{Kind: Note, Detail: "\x1b[2J\nx"}); strings.ContainsAny(e.What, "\x1b\n") {
		t.Errorf("control characters in %q", e.What)
	}
}

func TestSumUp(t *testing.T) {
	entry := func(kind Kind, cause Cause, host string, second int) Entry {
		e := Describe(Fact{Kind: kind, VM: "web1", Host: host, Cause: cause, Detail: "snapshot s"})
		e.ID, e.Host, e.Time = string(kind), host, time.Unix(int64(second), 0)
		return e
	}
	stop, start := entry(Stopped, Request, "a", 100), entry(Started, "", "a", 110)
	for _, c := range []struct {
		last     Entry
		before   []Entry
		want     string
		replaces []string
	}{
		{start, []Entry{stop}, "web1 was restarted on request.", []string{"stopped"}},
		{start, []Entry{entry(Stopped, Reboot, "a", 100)}, "web1 was restarted on request.", []string{"stopped"}},
		{start, []Entry{entry(Stopped, PoweredOff, "a", 100)}, "web1 started on host a.", nil},
		{start, []Entry{entry(RolledBack, "", "a", 105), stop}, "web1 was rolled back to snapshot s, and was started on host a.", []string{"rolled-back", "stopped"}},
		{entry(Deleted, "", "a", 101), []Entry{stop}, "web1 was deleted.", []string{"stopped"}},
		{start, nil, "web1 started on host a.", nil},
		{start, []Entry{entry(Stopped, KilledLate, "a", 100)}, "web1 started on host a.", nil},
		{start, []Entry{entry(Stopped, Request, "b", 100)}, "web1 started on host a.", nil},
		{start, []Entry{entry(Stopped, Request, "a", 1)}, "web1 started on host a.", nil},
	} {
		if e := SumUp(c.last, c.before); e.What+e.Rest != c.want || !slices.Equal(e.Replaces, c.replaces) {
			t.Errorf("got %q in place of %v, want %q in place of %v", e.What+e.Rest, e.Replaces, c.want, c.replaces)
		}
	}
}
