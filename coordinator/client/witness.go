package client

import (
	"fmt"
	"strings"

	"colod/coordinator/api"
)

// This file words the result of colod witness accept, with which the hosts change to a new witness,
// or to a new address of their witness.

// DescribeWitness returns the lines that tell an administrator what accepting a witness has done.
func DescribeWitness(req api.WitnessRequest, a *api.WitnessAnswer) []string {
	line, again := "The new witness is in use on "+strings.Join(a.Moved, ", ")+".", "colod witness accept"
	if req.Endpoint != "" {
		line, again = "The hosts use the witness at "+req.Endpoint+".", again+" --endpoint "+req.Endpoint
	} else if len(a.Moved) == 0 {
		return []string{"The hosts that answer already use this witness."}
	}
	if len(a.Pairs) > 0 {
		line += " It has the state of " + strings.Join(a.Pairs, ", ") + "."
	}
	lines := []string{line}
	for _, host := range a.Missing {
		lines = append(lines, fmt.Sprintf("Host %s could not be asked. When it is back, run again: %s", host, again))
	}
	return lines
}
