package compare

// Reason is why the copies have diverged, or why else a checkpoint is needed.
type Reason uint8

const (
	reasonInvalid Reason = iota
	// ReasonPayload: a byte of a stream or datagram differs.
	ReasonPayload
	// ReasonLength: one stream ends where the other continues, or datagrams differ in length.
	ReasonLength
	// ReasonFlags: one side closes or resets a connection where the other does not.
	ReasonFlags
	// ReasonOptions: the options of a SYN differ, or other fields of the headers do.
	ReasonOptions
	// ReasonSilenceSecondary: the secondary did not match the primary's output in time.
	ReasonSilenceSecondary
	// ReasonSilencePrimary: the primary did not match the secondary's output in time.
	ReasonSilencePrimary
	// ReasonProtocol: the peer's messages contradict each other or the engine's state.
	ReasonProtocol
	// ReasonQueue: a bound on held frames, bytes, flows or descriptors was reached.
	ReasonQueue
	// ReasonLost: output of a copy was lost before it could be compared.
	ReasonLost
	// ReasonManual: an operator asked for a checkpoint.
	ReasonManual
	// ReasonUnparsable: frames that cannot be parsed differ.
	ReasonUnparsable
	// ReasonTimer: a periodic checkpoint.
	ReasonTimer
	reasonEnd
)

var reasonNames = [...]string{"invalid", "payload", "length", "flags", "options", "silence-secondary",
	"silence-primary", "protocol", "queue", "lost", "manual", "unparsable", "timer"}

// String returns the name that logs, metrics and the API use.
func (r Reason) String() string {
	if r < reasonEnd {
		return reasonNames[r]
	}
	return "invalid"
}

// Reasons returns all valid reasons, in order.
func Reasons() []Reason {
	all := make([]Reason, 0, reasonEnd-1)
	for r := reasonInvalid + 1; r < reasonEnd; r++ {
		all = append(all, r)
	}
	return all
}
