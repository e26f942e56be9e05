package wiretext

import (
	"fmt"
	"strings"
)

// SecondaryFault is the detail of a divergence that the secondary's host has found by itself.
const SecondaryFault = "reported by the secondary's node"

// ParseProgress reads the detail of a timeout in a TCP stream. It returns the sequence number up to
// which both copies agreed, and the range of the secondary's output that was not compared yet.
func ParseProgress(detail string) (agreed, from, to uint32, ok bool) {
	_, rest, _ := strings.Cut(detail, ", agreed to ")
	var sent uint32
	_, err := fmt.Sscanf(rest, "%d, sent to %d, described from %d to %d", &agreed, &sent, &from, &to)
	return agreed, from, to, err == nil
}
