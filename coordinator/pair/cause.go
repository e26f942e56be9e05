package pair

// Cause is the kind of a reason or of an error. Code decides by the cause, and the sentence beside
// it is for people. The values are sent to other hosts and are part of the API, so none may change.
//
// A message with a sentence always gets a cause, if only CauseOther. Without one, a host of release
// e72ed8ef would decide by the sentence's words. An unknown value has the effect of CauseOther.
type Cause string

// The causes on which a decision depends.
const (
	// CauseOther is every cause on which no decision depends.
	CauseOther Cause = "other"
	// CauseSlowPart says that a part of the secondary's host, such as its disk, still answers, but
	// slowly.
	CauseSlowPart Cause = "slow-part"
	// CauseDrained says that the host is drained: an operator is emptying it of VMs.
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
	case m.drain.on && m.state == Ready:
		return CauseDrained
	case m.syncing.isImageRefused, m.syncing.repeatsRefused():
		return CauseMustKeepImage
	case m.state == Promoting && m.promoting.failure != "":
		return m.promoting.failure
	}
	return CauseOther
}

// replaceReason gives the present state another reason, and forgets that the previous reason was a
// refusal with CauseMustKeepImage.
func (m *Machine) replaceReason(reason string) { m.reason, m.syncing.isImageRefused = reason, false }
