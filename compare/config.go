package compare

import "time"

// This file has the defaults of Config, whose fields types.go explains, and the fixed limits of the
// comparison. doc.go defines the terms twin, piece and agreed position.

const (
	defaultHold       = 20 * time.Millisecond
	defaultAckHold    = 100 * time.Millisecond
	defaultMaxFlows   = 16384
	defaultMaxFrames  = 4096
	defaultMaxBytes   = 64 << 20
	defaultMaxPieces  = 65536
	defaultFlowFrames = 1024
	defaultContext    = 256

	// silenceFactor and silenceLeast give the timeout for output that only the secondary has sent.
	// It is long, because no client waits for that output.
	silenceFactor = 10
	silenceLeast  = time.Second
	// reportAgain is the pause before a timeout is reported again, if no checkpoint has followed.
	reportAgain = time.Second
	// WarmUp is the period at the start of an epoch in which the secondary may be slow.
	WarmUp = time.Second
	// maxSlow bounds how often the comparison timeout is doubled during WarmUp.
	maxSlow = 3
	// smallWindow is the window, in bytes, below which a sender may wait for a larger one (RFC 9293
	// section 3.8.6.2.1). It is three segments.
	smallWindow = 3 * 1460
	// maxTries bounds the candidates that are tried to find the twin of one datagram.
	maxTries = 64
	// maxSegment bounds the length of one described or requested range, in bytes.
	maxSegment = 1 << 17
	// maxOffset bounds the distance of a descriptor from the agreed position.
	maxOffset = 1 << 30
	// maxUnmapped bounds the frames of one flow that wait in the describer for the primary's
	// initial sequence number (Announce in types.go).
	maxUnmapped = 64
	// minPiece is the least length of a piece in a flow with dflow.fine set.
	minPiece = 512
	// housekeeping is how many datagrams a flow of ARP, neighbour discovery or multicast group
	// messages remembers; see isHousekeeping in datagram.go.
	housekeeping = 8
)

func (c Config) withDefaults() Config {
	def := func(v *int, d int) {
		if *v <= 0 {
			*v = d
		}
	}
	if c.Hold <= 0 {
		c.Hold = defaultHold
	}
	if c.AckHold <= 0 {
		c.AckHold = defaultAckHold
	}
	if c.MaxBytes <= 0 {
		c.MaxBytes = defaultMaxBytes
	}
	def(&c.Context, defaultContext)
	def(&c.MaxFlows, defaultMaxFlows)
	def(&c.MaxFrames, defaultMaxFrames)
	def(&c.MaxPieces, defaultMaxPieces)
	def(&c.MaxFlowFrames, defaultFlowFrames)
	return c
}
