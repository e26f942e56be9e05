package compare

// This file describes older rules of comparison, which the replay of recordings keeps. It has no
// code, because the rules are the tests of Engine.lenient in other files. layoutEnvelopes is the
// version of the saved engine state (layout.go) that adds envelopes, the hashes by which headers
// are compared (envelope.go).
//
// In a recording before layoutEnvelopes, no position is forgotten when its stream moves on (see
// wrap.go), no frame has an envelope, and Multipath TCP is only removed from an agreed SYN. An
// engine that is restored from such a recording is lenient, and decides in the same way.
