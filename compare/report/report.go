package report

import (
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"colod/compare"
	"colod/internal/frame"
)

// This file defines the Report of a divergence, and builds it from a compare.Divergence. A side is
// the output of one copy of the VM. A checkpoint "heals" a divergence by making the copies equal
// again. In the fields, Node is the host, and Pair and Guest are the VM.

// Version is the version of the schema of Report; it grows when a field changes its meaning or
// goes. Fields may be added within a version.
const Version = 1

// Report is one divergence. Its JSON form is documented in docs/reference/report-schema.json.
type Report struct {
	Version    int       `json:"version"`
	Number     uint64    `json:"number"` // grows by one with each report of a VM on a host
	Time       time.Time `json:"time"`   // when the divergence was found
	Node       string    `json:"node"`
	Pair       string    `json:"pair"`
	Generation uint64    `json:"generation"`
	Epoch      uint32    `json:"epoch"` // checkpoints completed in this protection before it
	Reason     string    `json:"reason"`
	Detail     string    `json:"detail,omitempty"`
	Overtaken  bool      `json:"overtaken,omitempty"` // the secondary had gone on without this output
	Passed     bool      `json:"passed,omitempty"`    // the secondary sent other output while this one waited
	Cause      Cause     `json:"cause"`
	Card       string    `json:"card,omitempty"` // MAC address of the network card; absent if the VM has only one
	Flow       Flow      `json:"flow"`
	Position   Position  `json:"position"`
	Bytes      *Bytes    `json:"bytes,omitempty"`
	Timing     Timing    `json:"timing"`
	// Unpacked is Bytes for the text of a compressed HTTP response. It is as secret as they are.
	Unpacked *Bytes `json:"unpacked,omitempty"`
	// Request is the client's last one, without parameters, such as GET /login; absent if it is not
	// known.
	Request string `json:"request,omitempty"`
	// Remedy says whether tolerances would have hidden the divergence; absent if they were not
	// tried.
	Remedy *Remedy `json:"remedy,omitempty"`
	// Checkpoint is the one that healed the divergence; absent when none had completed when the
	// report was written.
	Checkpoint *Checkpoint `json:"checkpoint,omitempty"`
	// Rule is the tolerance that had hidden a difference in the same connection since the last
	// checkpoint.
	Rule string `json:"rule,omitempty"`
	// LeftOut counts the divergences between the report before and this one of which there is no
	// report, by the reason for that: rate, queue, disk.
	LeftOut map[string]uint64 `json:"left_out,omitempty"`

	isRevealed   bool
	isIncidental bool // set by Summarize; see incidentFinder
}

// Cause says in words what differs.
type Cause struct {
	Kind  string `json:"kind"`  // one of Kinds
	Title string `json:"title"` // a short phrase
	// Field names what differs within the protocol, such as a header's or a JSON member's name. It
	// comes from the payload.
	Field  string `json:"field,omitempty"`
	Advice string `json:"advice"`
	// Sure says that the comparison or the structure of a protocol proves it; else it is the
	// likeliest explanation.
	Sure bool `json:"sure"`
	// Encoding is set if the difference is in a compressed HTTP body: gzip, deflate, br or zstd.
	Encoding string `json:"encoding,omitempty"`

	isRevealed bool // views show Field as it is
}

// Flow names a connection, from the VM's side.
type Flow struct {
	Kind      string `json:"kind"` // tcp, udp, icmp, nd, arp, group, fragment, ip, other; empty when no flow is concerned
	Guest     string `json:"guest,omitempty"`
	GuestPort uint16 `json:"guest_port,omitempty"`
	Peer      string `json:"peer,omitempty"`
	PeerPort  uint16 `json:"peer_port,omitempty"`
	Ether     uint16 `json:"ether,omitempty"`
	Protocol  uint8  `json:"protocol,omitempty"` // of IP
	VLAN      uint32 `json:"vlan,omitempty"`     // 4096 + the inner tag's number, and the same of the outer one times 65536
	Service   string `json:"service,omitempty"`  // name of the well-known port
	// Outgoing says that the VM is the client of the connection.
	Outgoing bool   `json:"outgoing,omitempty"`
	Text     string `json:"text,omitempty"`
}

// Position says where the first difference is.
type Position struct {
	// Exact says that Stream and Frame are valid: the secondary's bytes were there in time.
	Exact bool `json:"exact"`
	// Absolute says that Stream counts from the first byte of the connection; else it counts from
	// the first byte that was compared since the last checkpoint.
	Absolute bool   `json:"absolute"`
	Stream   uint64 `json:"stream"`
	Frame    int    `json:"frame"`  // offset in the primary's Ethernet frame
	Seq      uint32 `json:"seq"`    // sequence number at which the differing range begins
	Length   uint32 `json:"length"` // of that range
	Offset   int    `json:"offset"` // of the first difference within the range
}

// Bytes are both sides' bytes around the first difference.
type Bytes struct {
	Payload   string   `json:"payload"` // full, redact or none
	At        int      `json:"at"`      // offset of the first difference
	Primary   hexBytes `json:"primary,omitempty"`
	Secondary hexBytes `json:"secondary,omitempty"`
	// Different are the ranges [from, to) that differ; computed before anything was redacted. The
	// last one goes on to the end when there were too many.
	Different [][2]int `json:"different,omitempty"`
	// Secrets are the ranges that hold cookies, queries and passwords. Only some stored reports
	// have them.
	Secrets [][2]int `json:"secrets,omitempty"`

	isMasked bool // by Conceal: the store has the bytes themselves
}

// Timing says when the two copies sent their output, each by its own host's clock.
type Timing struct {
	Primary   *time.Time `json:"primary,omitempty"`
	Secondary *time.Time `json:"secondary,omitempty"`
	HeldUS    int64      `json:"held_us"` // how long the primary's frame had waited
}

// Checkpoint is what healed a divergence, and what it cost.
type Checkpoint struct {
	Number   uint64   `json:"number"`
	StopMS   float64  `json:"stop_ms"`   // how long the VM was paused
	CostMS   float64  `json:"cost_ms"`   // from the request to the release of what it covers
	Bytes    uint64   `json:"bytes"`     // state sent
	DelayMS  float64  `json:"delay_ms"`  // from the divergence to the request
	Reasons  []string `json:"reasons"`   // all that asked for it
	SharedBy int      `json:"shared_by"` // divergences that it healed; the cost is shared by them
}

// hexBytes are written as hexadecimal digits.
type hexBytes []byte

// MarshalText implements encoding.TextMarshaler.
func (h hexBytes) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, h), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (h *hexBytes) UnmarshalText(b []byte) error {
	out, err := hex.DecodeString(string(b))
	*h = out
	return err
}

// Bounds of what goes into a report.
const (
	maxText   = 512 // of a detail, in bytes
	maxField  = 64  // of a cause's field
	maxRanges = 64  // of Bytes.Different
	// MaxContext bounds the bytes of each side before and behind the first difference.
	MaxContext = 4096
	// CheckedContext is the same for the bytes on which tolerances are tried, or which are
	// unpacked. These are not stored.
	CheckedContext = 64 << 10
)

// fromDivergence makes the report of v, with its cause and all bytes, but without a checkpoint.
func fromDivergence(v *compare.Divergence, request string, context int) *Report {
	r := &Report{Version: Version, Epoch: v.Epoch, Reason: v.Reason.String(), Detail: Clean(spellMicro(v.Detail), maxText), Rule: v.Rule,
		Overtaken: v.Overtaken, Passed: v.Passed, Request: request}
	r.Flow = flowOf(&v.Key)
	r.Position = Position{Exact: v.Exact, Absolute: v.Absolute, Stream: v.Position, Frame: v.FrameOffset, Seq: uint32(v.Seq), Length: v.Len,
		Offset: v.Offset}
	r.Timing = Timing{Primary: kernelTime(v.PrimaryTime), Secondary: kernelTime(v.SecondaryTime), HeldUS: v.Waited / 1000}
	if v.Exact {
		r.Bytes = cutAround(v.PrimaryAround, v.SecondaryAround, v.Around, context)
	}
	r.findCause(&Bytes{At: v.Around, Primary: v.PrimaryAround, Secondary: v.SecondaryAround}, context)
	return r
}

// cutAround returns context bytes of each side before and behind the first difference, which is at
// at.
func cutAround(primary, secondary []byte, at, context int) *Bytes {
	from := max(at-context, 0)
	cut := func(b []byte) []byte { return slices.Clone(b[min(from, len(b)):min(at+context, len(b))]) }
	b := &Bytes{Payload: string(PayloadFull), At: at - from, Primary: cut(primary), Secondary: cut(secondary)}
	b.Different = differences(b.Primary, b.Secondary)
	return b
}

func kernelTime(ns int64) *time.Time {
	if ns == 0 {
		return nil
	}
	t := time.Unix(0, ns).UTC()
	return &t
}

// flowOf describes a flow; the zero key is no flow.
func flowOf(k *frame.FlowKey) Flow {
	if *k == (frame.FlowKey{}) {
		return Flow{}
	}
	f := Flow{Kind: k.Kind.String(), Ether: k.Ether, Protocol: k.Proto, VLAN: k.VLAN, Text: k.String()}
	if k.Kind == frame.KindOther {
		f.Guest, f.Peer = fmt.Sprintf("%x", k.Guest[:6]), fmt.Sprintf("%x", k.Peer[:6])
		return f
	}
	f.Guest, f.Peer = netip.AddrFrom16(k.Guest).Unmap().String(), netip.AddrFrom16(k.Peer).Unmap().String()
	f.GuestPort, f.PeerPort = k.GuestPort, k.PeerPort
	if k.Kind != frame.KindTCP && k.Kind != frame.KindUDP {
		return f
	}
	g, p := service(f.Kind, k.GuestPort), service(f.Kind, k.PeerPort)
	f.Outgoing = k.GuestPort >= ephemeral && k.PeerPort < ephemeral
	if (g == "") != (p == "") { // a name counts for more: WireGuard's port is among those of clients
		f.Outgoing = p != ""
	}
	f.Service = g
	if f.Outgoing {
		f.Service = p
	}
	return f
}

// ephemeral is the lowest port that Linux gives to clients (net.ipv4.ip_local_port_range).
const ephemeral = 32768

// differences are the ranges in which a and b differ; where one is longer, its rest does.
func differences(a, b []byte) [][2]int {
	var out [][2]int
	n := max(len(a), len(b))
	for i := range n {
		if i < len(a) && i < len(b) && a[i] == b[i] {
			continue
		}
		if k := len(out); k > 0 && out[k-1][1] == i {
			out[k-1][1]++
			continue
		}
		if len(out) == maxRanges {
			out[maxRanges-1][1] = n
			break
		}
		out = append(out, [2]int{i, i + 1})
	}
	return out
}

// Clean makes s harmless in a terminal and in any text format: what is not printable, not ASCII, or
// more than n bytes is escaped or cut.
func Clean(s string, n int) string {
	out := make([]byte, 0, min(len(s), n))
	for i := range len(s) {
		if len(out) >= n {
			return string(out) + "..."
		}
		if c := s[i]; c >= ' ' && c < 0x7f {
			out = append(out, c)
		} else {
			out = append(out, fmt.Sprintf(`\x%02x`, c)...)
		}
	}
	return string(out)
}

// spellMicro writes the unit of Go's short durations in ASCII, which is all that Clean lets
// through.
func spellMicro(s string) string { return strings.ReplaceAll(s, "µs", "us") }

// Of is the report of a divergence that no collector has seen, such as one of a replay: without
// checkpoint and number.
func Of(v *compare.Divergence, at time.Time) *Report {
	r := fromDivergence(v, "", MaxContext)
	r.Time = at.UTC()
	return r
}

// name tells the report from those of other hosts, as colod report show takes it.
func (r *Report) name() string {
	return strings.TrimPrefix(fmt.Sprint(Clean(r.Node, 64), "/", r.Number), "/")
}
