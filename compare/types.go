package compare

import (
	"time"

	"colod/internal/frame"
)

// This file has the types that the Engine and the Describer exchange with their callers and with
// each other. doc.go defines the terms twin, piece, envelope and "the primary's space". A session
// is one period of protection, and the peer is the data path on the other host.

// DigestLen is the length of a digest in bytes.
const DigestLen = 16

// Config configures an Engine or a Describer. A zero field takes its default.
type Config struct {
	// Key is the digest key. It is the same on both hosts, and new for each session.
	Key [16]byte
	// Hold is the initial comparison timeout; default 20 ms. See Engine.SetBudget.
	Hold time.Duration
	// HoldMax bounds the longer timeout after a checkpoint; default eight times the timeout.
	HoldMax time.Duration
	// AckHold is the least time that an acknowledgement of the primary waits for the secondary's
	// before that is a divergence. The default of 100 ms is longer than Linux delays an
	// acknowledgement (40 ms).
	AckHold time.Duration
	// MaxFlows bounds the flow table; default 16384.
	MaxFlows int
	// MaxFrames bounds the frames that the Engine holds or the Describer keeps; default 4096.
	MaxFrames int
	// MaxBytes bounds their size; default 64 MiB.
	MaxBytes int64
	// MaxPieces bounds the pieces that wait for the primary, over all flows; default 65536.
	MaxPieces int
	// Local is set if engine and describer run in one process and share frames. The bytes that the
	// describer keeps are then compared directly, without digests. A descriptor with a Twin cannot
	// be sent to another process.
	Local bool
	// MaxFlowFrames bounds the datagrams and retransmissions that wait in one flow; default 1024.
	MaxFlowFrames int
	// Tolerances are the differences that do not count as divergences. Each must pass its Check.
	Tolerances []Tolerance
	// Context is how many bytes of each side a divergence shows before and after the first
	// difference; default 256.
	Context int
}

// Frame is one captured frame. The caller's pool owns the memory, and lends a frame by passing it
// in. It gets the frame back exactly once: in Out.Free, or with the Release that has Last set. The
// borrower may edit Buf. Between two calls the pool may move the contents of Buf, because positions
// in a frame are stored as offsets.
type Frame struct {
	Buf   []byte       // virtio-net header and Ethernet frame
	KTime int64        // the kernel's timestamp, in ns of CLOCK_REALTIME
	P     frame.Parsed // the parsed headers of Buf
	Index int          // for the pool's use; negative if this package made the frame

	link heldLink // the borrower's state
}

// Why is the reason that allowed a release.
type Why uint8

const (
	_ Why = iota
	// WhyAgreed: the secondary has sent the same.
	WhyAgreed
	// WhyCovered: a completed checkpoint holds the state that produced it.
	WhyCovered
	// WhySolo: the ownership record lets this host run the VM unprotected.
	WhySolo
	// WhyAck: the engine has made or lowered an acknowledgement that both copies could honour.
	WhyAck
	// WhyUncompared: the datagram is NTP, or a tolerance exempts it from comparison.
	WhyUncompared
)

var whyNames = [...]string{"invalid", "agreed", "covered", "solo", "ack", "uncompared"}

func (w Why) String() string {
	if int(w) < len(whyNames) {
		return whyNames[w]
	}
	return "invalid"
}

// Release is one frame for the network: Head[:HeadLen] followed by F.Buf[Payload[0]:Payload[1]].
//
// A frame that is unchanged or edited in place has HeadLen 0, and Payload spans its whole buffer. A
// frame that the engine has made has no F and an empty Payload. If HeadLen > 0, Head starts with a
// virtio-net header.
type Release struct {
	F       *Frame              // the source frame, or nil
	Payload [2]int              // the range of F.Buf to send
	HeadLen int                 // the bytes of Head to send before it
	Last    bool                // F returns to the pool once this is sent
	Reason  Why                 // why it may be sent
	Flow    uint32              // the describer's number of the stream, or 0
	Held    int64               // how long the frame has waited, in ns
	Head    [frame.MaxHead]byte // new headers, for a part of F or a made frame
}

// Len returns the length of the frame to send, including the virtio-net header.
func (r *Release) Len() int { return r.HeadLen + r.Payload[1] - r.Payload[0] }

// MessageKind identifies the kind of a Message.
type MessageKind uint8

const (
	_ MessageKind = iota
	// MessageAnnounce carries Message.Announce.
	MessageAnnounce
	// MessageAsk carries Message.Ask: digest the range.
	MessageAsk
	// MessageAskRaw carries Message.Ask: send the bytes of the range, for a report.
	MessageAskRaw
	// MessageWatermark carries Message.Watermark.
	MessageWatermark
)

// Message goes from the Engine to the Describer, in order. Messages are numbered implicitly: the
// first one ever put in Out.Messages is number 1. Engine.Received(n) confirms that the peer has all
// up to n.
type Message struct {
	Kind      MessageKind // selects which of the other fields is valid
	Announce  Announce    // for MessageAnnounce
	Ask       Ask         // for MessageAsk and MessageAskRaw
	Watermark Watermark   // for MessageWatermark
}

// Announce carries the initial sequence number and timestamp that the primary has chosen for a
// connection.
type Announce struct {
	Key    frame.FlowKey // the connection
	Seq    frame.Num     // the sequence number of the SYN
	Ack    frame.Num     // of a SYN+ACK; identifies the connection if ports are reused
	HasAck bool          // Ack is valid
	HasTS  bool          // TSVal is valid
	TSVal  uint32        // the timestamp of the SYN
}

// Ask requests the range [Seq, Seq+Len) of a stream, in the primary's space, or all compared bytes
// of one datagram.
type Ask struct {
	Flow  uint32    // the describer's flow number
	Seq   frame.Num // the start of the range
	Len   uint32    // its length; 0 for a datagram
	Index uint64    // the datagram's index
	ID    uint32    // echoed in the Raw reply
	Fine  bool      // the copies cut this stream differently, so use small pieces from now on
}

// Watermark reports how far the output of a flow was released.
type Watermark struct {
	Flow  uint32     // the describer's flow number
	Kind  frame.Kind // selects the fields for TCP or for datagrams
	Seq   frame.Num  // TCP: the end of the released data
	Ack   frame.Num  // TCP: the released acknowledgement
	Known bool       // Seq is valid
	TSVal uint32     // TCP: the highest released timestamp
	// Next, for datagrams, is an index below which all twins are released.
	Next uint64
	// From is the first index of Mask.
	From uint64
	// Mask has bit i set if the twin of index From+i is released. A later watermark need not repeat
	// the bits of an earlier one.
	Mask uint64
}

// DescriptorKind identifies the kind of a Descriptor.
type DescriptorKind uint8

const (
	descriptorInvalid DescriptorKind = iota
	// DescribeTCP is a TCP segment.
	DescribeTCP
	// DescribeDatagram is anything else.
	DescribeDatagram
	// DescribeReply answers an Ask: one digest of [Seq, Seq+Len).
	DescribeReply
	// DescribeGone answers an Ask for bytes that are freed because the client has acknowledged
	// them.
	DescribeGone
	// DescribeFault reports that the describer has lost something, so a checkpoint is needed.
	// Reason has the cause.
	DescribeFault
	descriptorEnd
)

// Descriptor describes output of the secondary, in the primary's space.
type Descriptor struct {
	Kind  DescriptorKind // selects which of the other fields are valid
	Flow  uint32         // defined by an earlier FlowDef; 0 for a fault
	Epoch uint32         // the number of earlier Describer.Reset calls, modulo 2^32
	// Seq, for TCP, is the start of the described range, whose bytes were not described before.
	Seq frame.Num
	// Len is the length of that range, or of a datagram's compared bytes.
	Len uint32
	// Hi holds the 16 bits above Seq in the stream position that the digests are bound to.
	Hi       uint16
	Flags    uint8           // TCP flags; a FIN lies at Seq+Len
	Pure     bool            // the segment had no payload, SYN, FIN or RST
	Mapped   bool            // false on an unannounced SYN, whose Seq and TSVal are untranslated
	Ack      frame.Num       // the acknowledgement, in the client's space
	Window   uint16          // unscaled, as in the header
	HasTS    bool            // TSVal and TSEcr are valid
	TSVal    uint32          // the timestamp, translated to the primary's clock
	TSEcr    uint32          // the echoed timestamp
	WScale   int8            // option of a SYN: the window scale; -1 if absent
	SACKPerm bool            // option of a SYN: SACK is permitted
	MSS      uint16          // option of a SYN: the segment size; 0 if absent
	NSACK    uint8           // the number of valid blocks in SACK
	SACK     [4][2]frame.Num // blocks in the client's space
	// Index counts the datagrams of a flow, from 0.
	Index uint64
	// Meta packs the header fields of a datagram that must match.
	Meta uint64
	// Piece is the length of the range of each digest but the last. With one digest it equals Len.
	Piece uint32
	// Digests holds one digest for each piece of the range, or one for a datagram.
	Digests [][DigestLen]byte
	// Twin is, with Config.Local, the secondary's frame that holds the described range from offset
	// TwinAt on. Digests is empty then. The describer keeps the frame until the client has
	// acknowledged the range, and so beyond its release.
	Twin *Frame
	// TwinAt is the offset of the described range in Twin.Buf.
	TwinAt int
	KTime  int64  // the kernel's timestamp on the secondary host, in ns
	Reason Reason // the cause of a fault
	// Envelope stands for further header fields of a segment or datagram that must match. It is 0
	// if the describer does not report it.
	Envelope frame.Envelope `since:"envelopes"`
}

// FlowDef assigns a number to a flow of the secondary. Numbers count up from 1, and the engine
// never receives one twice in a session. A flow gets a new number with each epoch and each new
// connection.
type FlowDef struct {
	ID  uint32        // the number
	Key frame.FlowKey // the flow
}

// Raw answers an AskRaw with the secondary's bytes of a range or a datagram.
type Raw struct {
	ID   uint32    // Ask.ID
	Flow uint32    // Ask.Flow
	Seq  frame.Num // Ask.Seq
	Data []byte    // shorter than requested if not all of the range is kept
}

// Divergence is a reason for a checkpoint. If the exact position of a difference must be requested,
// the divergence is reported a second time with the same ID, and with Final set.
type Divergence struct {
	ID     uint32        // unique in the engine, and growing
	Reason Reason        // the kind of divergence
	Key    frame.FlowKey // the flow; zero if it concerns none
	Epoch  uint32        // the engine's epoch
	Final  bool          // no further report with this ID follows
	// Seq is the start of the range that differs or has no twin, in the primary's space.
	Seq frame.Num
	// Len is the length of that range.
	Len uint32
	// Exact is set if the first difference is known, so that Position and FrameOffset are valid.
	Exact bool
	// Absolute is set if Position counts from the first payload byte. Otherwise it counts from the
	// first byte that was compared in this flow.
	Absolute bool
	// Position is the stream position of the first difference. For a datagram it is the offset
	// within the compared bytes.
	Position uint64
	// FrameOffset is the offset of that byte in the primary's Ethernet frame, without the
	// virtio-net header.
	FrameOffset int
	// Primary and Secondary are up to 32 bytes of each side from Position on.
	Primary, Secondary []byte
	// Detail explains the divergence to a person. It may be empty.
	Detail string
	// Offset is the position of the first difference within the range. It is valid with Exact.
	Offset int
	// PrimaryAround and SecondaryAround are each side's bytes around the first difference; see
	// Config.Context. They are valid with Exact.
	PrimaryAround, SecondaryAround []byte
	// Around is the index of the first difference in both.
	Around int
	// PrimaryTime is when the primary sent the flow's oldest held frame, and SecondaryTime when the
	// secondary last sent a frame in the flow. Both are kernel timestamps in ns, each by its own
	// host's clock, or 0 if unknown.
	PrimaryTime, SecondaryTime int64
	// Waited is how long that frame of the primary has been held, in ns.
	Waited int64
	// Rule names the tolerance that has hidden a difference in this flow since the last checkpoint.
	// It is "" if none has, or if this divergence cannot be a consequence.
	Rule string
	// Overtaken, with ReasonSilenceSecondary, means that the secondary is not slow: it has
	// continued in other flows and skipped this output. The copies serve their clients in different
	// orders.
	Overtaken bool `since:"evidence"`
	// Passed is a weaker sign of the same: the secondary sent other output while this one waited.
	Passed bool `since:"evidence"`
}

// Out holds an Engine's results since the last Reset. Releases must go to the network in order, and
// Messages to the peer in order. No release has to wait for a message in the same Out: one that
// depends on a message appears only after Received has confirmed that message.
type Out struct {
	Releases    []Release    // frames to send to the network
	Messages    []Message    // messages to send to the describer
	Divergences []Divergence // reasons for a checkpoint
	Tolerated   []Tolerated  // uses of tolerances
	Free        []*Frame     // frames that return to the pool
}

// Reset empties o and keeps its memory.
func (o *Out) Reset() {
	o.Releases = o.Releases[:0]
	o.Messages = o.Messages[:0]
	o.Divergences = o.Divergences[:0]
	o.Tolerated = o.Tolerated[:0]
	clear(o.Free)
	o.Free = o.Free[:0]
}

// DescOut holds a Describer's results since the last Reset. All FlowDefs must be sent before the
// Descriptors. Digests and Data are valid until Reset.
type DescOut struct {
	FlowDefs    []FlowDef    // new flow numbers
	Descriptors []Descriptor // descriptions, answers and faults, in order
	Raws        []Raw        // answers to AskRaw
	Free        []*Frame     // frames that return to the pool

	digests [][DigestLen]byte // storage for the Digests of Descriptors
}

// Reset empties o and keeps its memory.
func (o *DescOut) Reset() {
	o.FlowDefs = o.FlowDefs[:0]
	o.Descriptors = o.Descriptors[:0]
	clear(o.Raws)
	o.Raws = o.Raws[:0]
	clear(o.Free)
	o.Free = o.Free[:0]
	o.digests = o.digests[:0]
}

// Adjusted is a connection whose sequence numbers or timestamps differ between a promoted secondary
// and its client. The offsets are added to the secondary's numbers, and subtracted from the
// client's acknowledgements and echoes.
type Adjusted struct {
	Key    frame.FlowKey // the connection
	SeqOff uint32        // the offset of sequence numbers
	TSOff  uint32        // the offset of timestamps
	HasTS  bool          // the connection uses timestamps
	// LastTS is the newest timestamp that the former primary may have sent, in its own space. The
	// connection's clock passes it within two seconds. Both offsets are 0 if only the copies' clocks
	// may differ.
	LastTS uint32
	// Closed is set if the connection is closed or reset, so only late retransmissions remain.
	Closed bool
}
