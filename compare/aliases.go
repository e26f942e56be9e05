package compare

import "colod/internal/frame"

// This package's functions take these types of an internal package, which other modules cannot
// import.
type (
	// Parsed holds the headers of a frame, as [ParseFrame] has found them.
	Parsed = frame.Parsed
	// FlowKey identifies a flow, such as one TCP connection.
	FlowKey = frame.FlowKey
	// Num is a TCP sequence number or timestamp, which wraps around.
	Num = frame.Num
	// Envelope is a hash of the header fields that must be equal in both copies' frames.
	Envelope = frame.Envelope
)

// The values of [Tolerance.Kind].
const (
	KindTCP = frame.KindTCP
	KindUDP = frame.KindUDP
)

// ParseFrame fills p with the headers of buf, which holds a virtio-net header and an Ethernet
// frame. Call it for each frame that an [Engine] or a [Describer] gets. It also accepts malformed
// frames.
func ParseFrame(buf []byte, p *Parsed) { frame.Parse(buf, p) }
