package timeline

import (
	"slices"
	"strings"
	"time"
)

// This file combines the timeline's entries of several hosts into the entries that people read in
// colod events. An entry's sentence is its What, followed by its Rest. About names the host or the
// witness that has gone or returned, or the host that had the VM (entry.go).

// sameChange is the time within which the hosts notice one change of a host or of the witness.
const sameChange = 30 * time.Second

// Complete returns the entries as people read them. The begin and the end of an outage are in
// entries of different hosts, which cannot reach each other at that time. So Complete adds the
// outage's length, and merges the entries of several hosts that noticed the same change. The result
// depends only on all, which must be in order.
func Complete(all []Entry) []Entry {
	var out []Entry
	newest := map[string]int{} // index in out, by host or Witness
	lost := map[string]Entry{} // the entry that began the last absence, by host or Witness
	down := map[string]Entry{} // the entry that says why a VM does not run, by VM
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

// completeBoot adds the outage that ends with the boot e. stop is the VM's last entry, if that
// entry says that the VM does not run. absence is the entry that began the last absence of the host
// that had the VM.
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

// joinSightings merges two entries about the same change into one.
func joinSightings(first, second Entry) Entry {
	switch also := " and host " + second.Host; {
	case first.About == Witness && first.Host != second.Host && !strings.Contains(first.What, also):
		first.What += also
	// A host's entry about its own failure takes the time from its disk. The other host's
	// heartbeats know that time better.
	case first.Kind == HostDown && first.Host == first.About:
		return second
	}
	return first
}

func addAbsence(e *Entry, since time.Time, words string) {
	if length := e.Time.Sub(since); !since.IsZero() && length > 0 {
		e.DownMS, e.Rest = max(length.Milliseconds(), 1), e.Rest+words+formatWait(length)+"."
	}
}
