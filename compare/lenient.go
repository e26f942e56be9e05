package compare

// This file describes older rules of comparison, which the replay of recordings keeps.
//
// In a recording before layoutEnvelopes, no position is forgotten when its stream moves on (see
// wrap.go), no frame has an envelope, and Multipath TCP is only removed from an agreed SYN. An
// engine that is restored from such a recording is lenient, and decides in the same way.
