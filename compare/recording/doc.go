// Package recording stores the calls to a VM's comparison and their results, and replays them.
//
// A Writer listens to a compare.Engine (it is a compare.Observer) and writes each call with its
// time, the primary's frames, the clients' frames, the descriptors of the secondary and the bytes
// that were asked for. The file begins with the engine's state, so that a recording may begin at
// any time. Replay makes the same calls to a new engine. Package compare is pure, so that engine
// returns the same results, and each result is checked against the recorded one. With other
// tolerances, Replay shows what they would have changed.
//
// A recording holds the VM's payload and the session's digest key, so it is as secret as the
// traffic.
package recording
