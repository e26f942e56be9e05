// Package compare decides which frames of a VM's primary may go to the network.
//
// An Engine runs on the primary host. It takes the primary's frames and the descriptors of the
// secondary's frames. It returns releases, messages for the describer, and divergences. A Describer
// runs on the secondary host. It turns the secondary's frames into descriptors and answers the
// engine's requests. After the loss of the primary, it returns the output that the clients may not
// have received.
//
// The main invariant is output commit. An Engine releases a frame only if the secondary's output
// agrees with it, a completed checkpoint covers it, or the VM is unprotected. It never guesses:
// output that it cannot match becomes a Divergence with a typed reason, and a checkpoint resolves
// it. The only exceptions are uncompared datagrams: those of NTP, and those that a Tolerance names.
//
// The package is pure: it has no I/O, clock, goroutine or randomness. Time is a parameter, in
// nanoseconds of any monotonic clock, and equal inputs give equal outputs. Neither type is safe for
// concurrent use. Nothing is allocated per frame.
//
// TCP is compared as a stream of bytes, at the sequence numbers of the primary ("the primary's
// space"). A connection that was opened after the last checkpoint has a different initial sequence
// number and timestamp clock in each copy. The Describer translates between them.
//
// Exported names keep older words: `Guest` is the VM, and `Solo` means unprotected.
//
// The comments use these terms:
//
//   - An epoch is the time between two checkpoints.
//   - The twin of a frame of the primary is the same output from the secondary.
//   - A piece is a range of a stream that the secondary has described with one digest.
//   - The agreed position of a stream is the sequence number up to which both copies' bytes match.
//     It passes a hole, whose bytes are compared when the primary sends them.
//   - A watermark reports to the describer how far a flow's output was released.
//   - A round is a period in which each flow reports at most one divergence.
//   - The envelope of a frame is a hash of header fields; see envelope.go. Its route is the part
//     for the headers below TCP.
//
// # The fields of a frame
//
// Two outputs agree only if the network and the client would act alike on both. So each field is
// compared, rewritten, removed, or harmless. What this table does not name is compared, and so is
// the whole of a frame that cannot be parsed. TestFields changes each field in one copy's output.
//
//	virtio-net
//	  checksum fields, header length   harmless: they only ask the host to finish the frame
//	  segment type and size            compared; in TCP harmless, as a stream may be cut anywhere
//	Ethernet
//	  destination                      compared; harmless in ARP, neighbour discovery and group
//	                                   messages, which name their target themselves, and which
//	                                   copies send to one neighbour or to all by their own timers
//	  source, type, VLAN tags          compared, with a tag's priority
//	  padding                          harmless: it lies behind the packet
//	IPv4 and IPv6
//	  version, protocol, addresses     compared
//	  TTL or hop limit, DSCP           compared
//	  ECN                              compared; in TCP harmless: it depends on which segments are
//	                                   retransmissions, and changes only the rate
//	  lengths                          compared; in TCP rewritten when a frame is cut
//	  flags, fragment offset           compared
//	  identification                   harmless: copies draw it at random, and a takeover between
//	                                   two fragments only loses that datagram
//	  flow label                       harmless: copies draw it at random, and change it at will
//	  header checksum                  harmless: it follows from the other fields
//	  options, extension headers       compared
//	ARP, UDP, ICMP, IGMP
//	  checksum                         harmless: it follows from the other fields
//	  TCP header that ICMP quotes      rewritten into the primary's space, and compared
//	  all other fields, payload        compared
//	TCP
//	  ports                            compared
//	  sequence number                  rewritten into the primary's space, and compared
//	  acknowledgement, window          rewritten to what both copies could honour. A SYN's window
//	                                   is harmless: the input log keeps what the client sends
//	  data offset, padding of options  harmless: they only arrange the options
//	  reserved bits                    compared
//	  SYN, FIN, RST                    compared
//	  ACK                              compared; in a reset harmless, as both forms end the
//	                                   connection
//	  PSH                              harmless: it depends on how the stream is cut
//	  URG, urgent pointer              compared, as a position in the stream; without URG the
//	                                   pointer is harmless, as receivers ignore it
//	  ECE, CWR, AE                     compared in a SYN, where they negotiate ECN; later
//	                                   harmless, as they change only the rate
//	  checksum                         harmless: it follows from the other fields
//	  payload                          compared; removed from a SYN
//	TCP options
//	  MSS, window scale, SACK allowed  compared
//	  timestamps                       rewritten; whether a SYN has them is compared
//	  SACK blocks                      harmless: they confirm nothing; see sack.go
//	  counters of accurate ECN         harmless: they change only the rate
//	  Multipath TCP                    removed from a SYN; a connection that has it anyway waits for
//	                                   checkpoints; see multipath.go
//	  MD5, TCP-AO                      compared, with the whole segment as a datagram
package compare
