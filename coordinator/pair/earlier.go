package pair

import (
	"strings"

	"colod/internal/wiretext"
)

// This file handles the releases up to 2edf0223, which send no Cause. It is the only place that
// finds a cause in the words of a message or a status, and does so only if the cause is missing.
//
// Those releases read this release's messages by their words too. So the sentences that are sent
// keep the words of package wiretext, although this release does not need them in messages. It does
// need them for a status that it reads from the witness's registry, which has no cause.

// FindCause returns the cause of a refusal, also of one that an earlier release has sent. from is
// the host that has sent it.
func (m Refused) FindCause(from string) Cause {
	switch {
	case m.Cause != "":
		return m.Cause
	case m.Reason == wiretext.ExplainDrained(from):
		return CauseDrained
	case strings.Contains(m.Reason, wiretext.CannotKeep):
		return CauseMustKeepImage
	case strings.Contains(m.Reason, wiretext.CannotSetAside):
		return CauseCannotSetAside
	}
	return CauseOther
}

// FindStatusCause returns the cause of a VM's state on a host, also if an earlier release has
// reported that state without one.
func FindStatusCause(state, reason string, cause Cause) Cause {
	switch {
	case cause != "":
		return cause
	case state == Promoting.String() && wiretext.IsStartFailure(reason):
		return CauseStartFailed
	case strings.HasSuffix(reason, wiretext.Drained):
		return CauseDrained
	case strings.Contains(reason, wiretext.CannotKeep):
		return CauseMustKeepImage
	}
	return CauseOther
}

func (m Status) findCause() Cause { return FindStatusCause(m.State.String(), m.Reason, m.Cause) }

func (m COLOBroken) findCause() Cause {
	switch {
	case m.Cause != "":
		return m.Cause
	case strings.Contains(m.Reason, wiretext.TooSlow):
		return CauseSlowPart
	}
	return CauseOther
}

func (m Reply) findCause() Cause {
	switch {
	case m.Cause != "":
		return m.Cause
	case strings.HasSuffix(m.Err, wiretext.ResultUnknown):
		return CauseResultUnknown
	}
	return CauseOther
}

// markSlow returns the reason of a message with CauseSlowPart. Without the words wiretext.TooSlow,
// a primary of an earlier release would take the report for a hang, and give its secondary up.
func markSlow(reason string) string {
	if reason = clip(reason); strings.Contains(reason, wiretext.TooSlow) {
		return reason
	}
	return clip("it " + wiretext.TooSlow + ": " + reason)
}
