// Package pcap runs two packet captures through the comparison: one of each of two machines that
// were asked the same things. It says what would diverge if they were the two copies of one
// protected VM. It also writes recordings as captures.
//
// Read takes the TCP connections out of a capture, Compare finds the counterpart of each in the
// other one and gives both to the engine of package compare. The machines need not have had the
// same clients, addresses or sequence numbers; their clients must have sent the same bytes. Time
// plays no part: which copy answered first, and how fast, is not compared.
package pcap
