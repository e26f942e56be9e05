// Package compare decides which frames of the primary's guest may go to the network.
//
// An Engine runs on the primary host. It takes the primary's frames and the descriptors of the
// secondary's frames. It returns releases, messages for the describer, and divergences. A Describer
// runs on the secondary host. It turns the secondary's frames into descriptors and answers the
// engine's requests. After the loss of the primary, it returns the output that the clients may not
// have received.
//
// The main invariant is output commit. An Engine releases a frame only if the secondary's output
// agrees with it, a completed checkpoint covers it, or the engine is solo. It never guesses: output
// that it cannot match becomes a Divergence with a typed reason, and a checkpoint resolves it. The
// only exceptions are uncompared datagrams: those of NTP, and those that a Tolerance names.
//
// The package is pure: it has no I/O, clock, goroutine or randomness. Time is a parameter, in
// nanoseconds of any monotonic clock, and equal inputs give equal outputs. Neither type is safe for
// concurrent use. Nothing is allocated per frame.
//
// TCP is compared as a stream of bytes, at the sequence numbers of the primary's guest ("the
// primary's space"). A connection that was opened after the last checkpoint has a different initial
// sequence number and timestamp clock in each guest. The Describer translates between them.
//
// The comments use these terms:
//
//   - An epoch is the time between two checkpoints.
//   - The twin of a frame of the primary is the same output from the secondary.
//   - A piece is a range of a stream that the secondary has described with one digest.
//   - The agreed position of a stream is the sequence number up to which both guests' bytes match.
//     It passes a hole, whose bytes are compared when the primary sends them.
//   - A watermark reports to the describer how far a flow's output was released.
//   - A round is a period in which each flow reports at most one divergence.
package compare
