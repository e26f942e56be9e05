// Package proxy is the data path of a protected VM: it captures the VM's output before the network
// sees it, and decides, with package compare, when to release it.
//
// One goroutine per Proxy, called its thread, owns all state. It reads the VM's tap through a
// packet socket, passes the frames to the comparison, and sends released frames out of the uplink.
// It also exchanges messages with the peer, the data path on the other host, over one connection
// (the Link). No frame is handed from one goroutine to another. Frames keep their virtio-net header
// all the way, so a 64 KiB segment stays one frame and no checksum is computed.
//
// The package's invariant is output commit. A frame leaves through the uplink only if one of the
// following holds. In case of doubt, output stays blocked.
//
//   - The secondary's output agrees with it.
//   - A completed checkpoint covers it.
//   - The ownership record lets this host run the VM unprotected. The caller confirms that by
//     calling RunUnprotected, BecomeUnprotected or Promote.
//
// Datagrams that package compare does not compare are the exception.
//
// An epoch is the time between two checkpoints. In a buffered epoch nothing is compared, and all
// output waits for the next checkpoint. A mark is a message that reports a step of a checkpoint to
// the peer. Times are in nanoseconds of Devices.Monotonic, unless a comment names the wall clock
// (Devices.Realtime).
//
// The package decides nothing about roles. The coordinator handles checkpoints, promotion and the
// loss of the peer, and calls the methods of Proxy.
package proxy
