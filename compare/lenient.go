package compare

// In a recording before layoutEnvelopes, no position is forgotten when its stream moves on (see
// wrap.go), and no frame has an envelope. An engine that is restored from such a recording is
// lenient, and decides in the same way.
