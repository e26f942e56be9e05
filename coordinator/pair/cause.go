package pair

import "strings"

// Cause is the kind of a reason or of an error. Code decides by the cause, and the sentence beside
// it is for people. The values are sent to other hosts and are part of the API, so none may change.
//
// A message with a sentence always gets a cause, if only CauseOther. Without one, a host of
// e72ed8ef would decide by the sentence's words. An unknown value has the effect of CauseOther.
type Cause string

// The causes on which a decision depends.
const (
	// CauseOther is every cause on which no decision depends.
	CauseOther Cause = "other"
	// CauseSlowPart says that a part of the secondary's host still answers, but slowly.
	CauseSlowPart Cause = "slow-part"
	// CauseDrained says that the host is drained.
	CauseDrained Cause = "drained"
	// CauseMustKeepImage says that a host runs no secondary, because it may not overwrite an image
	// and cannot keep that image either. An operator has to decide.
	CauseMustKeepImage Cause = "must-keep-image"
	// CauseCannotSetAside says that a host runs no secondary, because it cannot move an image of
	// unknown origin out of the way.
	CauseCannotSetAside Cause = "cannot-set-aside"
	// CauseStartFailed says that the primary's QEMU did not start.
	CauseStartFailed Cause = "start-failed"
	// CauseUnusableImage says that the primary's QEMU did not start, because an image cannot be
	// used.
	CauseUnusableImage Cause = "unusable-image"
	// CauseResultUnknown says that a request was passed on to a host that was lost before it
	// replied.
	CauseResultUnknown Cause = "result-unknown"
)

// IsStartFailure reports whether the cause says that the primary's QEMU did not start.
func (c Cause) IsStartFailure() bool { return c == CauseStartFailed || c == CauseUnusableImage }

// Cause is the kind of the present Reason. It is never "".
func (m *Machine) Cause() Cause {
	switch {
	case m.drain.on && m.state == Standby:
		return CauseDrained
	case m.syncing.isImageRefused, m.syncing.repeatsRefused():
		return CauseMustKeepImage
	case m.state == Promoting && m.promoting.failure != "":
		return m.promoting.failure
	}
	return CauseOther
}

// replaceReason gives the present state another reason, which names no refused image.
func (m *Machine) replaceReason(reason string) { m.reason, m.syncing.isImageRefused = reason, false }

// FindStatusCause returns the cause of a VM's state on a host. The witness's registry has a state
// and its reason without the cause, so the reason's words decide there.
func FindStatusCause(state, reason string, cause Cause) Cause {
	switch {
	case cause != "":
		return cause
	case state == Promoting.String() && strings.Contains(reason, CannotStart):
		return CauseStartFailed
	case strings.Contains(reason, CannotKeep):
		return CauseMustKeepImage
	}
	return CauseOther
}

// FindCause returns the cause of a refusal. The words of its reason count only if it has no cause.
func (m Refused) FindCause(string) Cause {
	switch {
	case m.Cause != "":
		return m.Cause
	case strings.Contains(m.Reason, CannotKeep):
		return CauseMustKeepImage
	case strings.Contains(m.Reason, cannotSetAside):
		return CauseCannotSetAside
	}
	return CauseOther
}
