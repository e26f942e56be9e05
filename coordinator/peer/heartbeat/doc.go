// Package heartbeat detects whether other hosts are alive, and over which network paths they can be
// reached. Another host is called a peer here.
//
// Two hosts send each other pings over UDP on every path that they share, and answer each other's
// pings. A path is up while answers come. An answer shows that both directions work and that the
// peer's thread is alive. So both hosts judge a path alike even when it fails in only one
// direction. A peer is down when all paths were silent for the timeout.
//
// Silence counts only while this host itself was awake. A host that was stopped, suspended or
// starved of its processor does not mistake its own sleep for the peer's death. If the peer did die
// meanwhile, that is detected within one timeout after this host wakes up.
//
// One goroutine does all the work (loop_linux.go), and allocates next to nothing. It runs with the
// real-time policy SCHED_RR, so that busy virtual CPUs and garbage collection do not delay it. The
// policy is requested either for its one thread, or for all threads of a separate process
// (process_linux.go). The decisions are made in a pure core (state.go), which is given the times.
//
// Packets are authenticated with keys that both sides derive from a TLS connection between them
// (DeriveKeys), so a new connection means new keys. Each packet carries a sequence number that is
// accepted only once. A packet that is not authentic is counted and not answered.
package heartbeat
