package inputlog

import "colod/internal/frame"

// GuestAcked records that the local guest has acknowledged all bytes before ack.
//
// Deprecated: Use [Log.Guest].
func (l *Log) GuestAcked(key frame.FlowKey, ack frame.Num) {
	l.Guest(key, &frame.Parsed{Kind: frame.KindTCP, Flags: frame.ACK, Ack: ack})
}

// GuestReset records that the local guest has reset a connection.
//
// Deprecated: Use [Log.Guest].
func (l *Log) GuestReset(key frame.FlowKey) {
	l.Guest(key, &frame.Parsed{Kind: frame.KindTCP, Flags: frame.RST})
}
