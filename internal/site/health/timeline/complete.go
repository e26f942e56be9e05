package timeline

import (
	"slices"
	"strings"
	"time"
)

// sameChange is the time within which the hosts notice one change of a host or of the witness.
const sameChange = 30 * time.Second

// Complete returns the entries as people read them. An outage begins and ends in entries of different
// hosts, which cannot reach each other then. So its length is added here, and what several hosts have
// noticed becomes one entry. The result depends only on all, which is in order.
func Complete(all []Entry) []Entry {
	var out []Entry
	newest := map[string]int{} // index in out, by host or Witness
	lost := map[string]Entry{} // the beginning of the last absence, likewise
	down := map[string]Entry{} // why a VM does not run
	replaced := map[string]bool{}
	for _, e := range all {
		for _, id := range e.Replaces {
			replaced[id] = true
		}
		switch e.Kind {
		case HostDown, HostStopped, HostBack, WitnessDown, WitnessBack:
			i, known := newest[e.About]
			if known && out[i].Kind == e.Kind && e.Time.Sub(out[i].Time).Abs() < sameChange {
				out[i] = joinSightings(out[i], e)
			} else {
				i, out = len(out), append(out, e)
			}
			if newest[e.About] = i; e.Kind != HostBack && e.Kind != WitnessBack {
				lost[e.About] = out[i]
			} else if out[i].DownMS == 0 {
				addAbsence(&out[i], lost[e.About].Time, " It was away for ")
			}
			continue
		case Stopped, Down:
			down[e.VM] = e
		case Started, Restarted, Recovered, RolledBack:
			if e.Kind == RolledBack && len(e.Replaces) == 0 { // the start follows
				break
			}
			completeBoot(&e, down[e.VM], lost[e.About])
			delete(down, e.VM)
		case Deleted, Adopted, Moved, Protected:
			delete(down, e.VM)
		}
		out = append(out, e)
	}
	return slices.DeleteFunc(out, func(e Entry) bool { return replaced[e.ID] })
}

// completeBoot adds the outage that a boot ends. stop is the VM's last entry if that says that it does
// not run, and absence is the last one of the host that had the VM.
func completeBoot(e *Entry, stop, absence Entry) {
	since := stop.Time.Add(-time.Duration(stop.DownMS) * time.Millisecond)
	switch {
	case stop.Kind == Down && stop.Level == Warning:
		e.Level = Warning
	case stop.Kind != "":
	case absence.Kind == HostDown:
		since, e.Level = absence.Time, Warning
		if e.Cause == "" {
			e.Cause, e.Rest = HostLost, ", because it had gone down with host "+e.About+e.Rest
		}
	case absence.Kind == HostStopped && e.Cause == "":
		e.Level, e.Rest = Warning, ", because it had gone down while colod was stopped on host "+e.About+e.Rest
	}
	addAbsence(e, since, " It was down for ")
}

// joinSightings makes one entry of two about the same change.
func joinSightings(first, second Entry) Entry {
	switch also := " and host " + second.Host; {
	case first.About == Witness && first.Host != second.Host && !strings.Contains(first.What, also):
		first.What += also
	case first.Kind == HostDown && first.Host == first.About: // the heartbeats know the time better than its disk
		return second
	}
	return first
}

func addAbsence(e *Entry, since time.Time, words string) {
	if length := e.Time.Sub(since); !since.IsZero() && length > 0 {
		e.DownMS, e.Rest = max(length.Milliseconds(), 1), e.Rest+words+formatWait(length)+"."
	}
}
