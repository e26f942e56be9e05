package capture

import (
	"context"
	"fmt"
	"net/netip"

	"colod/compare"
	"colod/compare/report"
)

// Options of a comparison.
type Options struct {
	// Primary and Secondary are the addresses of the two machines; zero means that they are found
	// out.
	Primary, Secondary netip.Addr
	Tolerances         []compare.Tolerance
}

// Result says what a comparison found.
type Result struct {
	Primary   string `json:"primary"` // address of the machine
	Secondary string `json:"secondary"`
	// Connections were compared; Equal of them without a difference.
	Connections int            `json:"connections"`
	Equal       int            `json:"equal"`
	Bytes       uint64         `json:"bytes"` // of the primary's that were compared
	Divergences int            `json:"divergences"`
	ByCause     map[string]int `json:"by_cause"`
	Tolerated   uint64         `json:"tolerated"`
	// What is not compared, and why.
	Without    int `json:"without_counterpart"`
	Incomplete int `json:"incomplete"`      // begun before the capture, or with packets missing
	Asked      int `json:"other_requests"`  // their clients sent different bytes from some place on
	Others     int `json:"other_machines"`  // connections of other machines
	NotTCP     int `json:"packets_not_tcp"` // packets
	// Unfinished connections were compared as far as the shorter capture goes: it, or the client,
	// ended first.
	Unfinished int `json:"unfinished"`
	// Requests are the first different lines of two clients, if they are text.
	Requests []string `json:"different_requests,omitempty"`

	// Packets are the places where the divergences begin: the packet's number in each capture.
	Packets [][2]int `json:"packets"`
}

// Compare says what would diverge if two machines were copies of one VM. It reads a capture of
// each. If that takes long, show is called from time to time.
//
// found gets each divergence, as a protected VM reports it. The reports are no part of the result,
// because those of a busy server would not fit into memory together.
func Compare(ctx context.Context, primary, secondary string, opt Options, show func(Progress), found func(*report.Report)) (*Result, error) {
	reports := 0
	a, err := ask(ctx, Request{Compare: &Comparison{primary, secondary, opt}}, func(a Answer) {
		if a.Progress != nil {
			show(*a.Progress)
			return
		}
		reports++
		found(a.Report)
	})
	if a.Compared != nil && a.Compared.Divergences != reports {
		return nil, fmt.Errorf("%s does not answer as this release does: install both programs of one release", Program)
	}
	return a.Compared, err
}

// Converted says what of a recording was written as a capture.
type Converted struct {
	VM     string `json:"pair"`
	File   string `json:"file"`
	Frames int    `json:"frames"`
	Whole  bool   `json:"whole"` // false: the recording ended early
}

// Convert writes the frames of a recording to a new file in the format pcapng.
func Convert(ctx context.Context, from, to string) (*Converted, error) {
	a, err := ask(ctx, Request{Convert: &Conversion{from, to}}, func(Answer) {})
	return a.Converted, err
}
