package daemon

import (
	"fmt"
	"strings"

	"colod/coordinator/api"
)

// DescribeWitness returns the lines that tell an administrator what accepting a witness has done.
func DescribeWitness(a *api.WitnessAnswer) []string {
	if len(a.Moved) == 0 {
		return []string{"The hosts that answer already use this witness."}
	}
	line := "The new witness is in use on " + strings.Join(a.Moved, ", ") + "."
	if len(a.Pairs) > 0 {
		line += " It has the state of " + strings.Join(a.Pairs, ", ") + "."
	}
	lines := []string{line}
	for _, host := range a.Missing {
		lines = append(lines, fmt.Sprintf("Host %s could not be asked. When it is back, run again: colod witness accept", host))
	}
	return lines
}
