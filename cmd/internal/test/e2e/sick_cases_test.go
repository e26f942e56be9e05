package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"colod/deploy/lab"
)

// sickCase is a part that gets sick on a host, while the VM is in a state and the witness is on or
// off.
type sickCase struct{ part, sickness, host, state, witness string }

func (c sickCase) String() string {
	return strings.Join([]string{c.part, c.sickness, c.host, c.state, c.witness}, ",")
}

var (
	sickParts     = []string{lab.ImagesDisk, lab.StateDisk, "processor"}
	sicknesses    = []string{"slow", "hung", "full", "failing", copying, stuttering}
	sickHosts     = []string{"primary", "secondary", "both"}
	sickStates    = []string{"protected", "copying-disks", "copying-memory", "taking-over", "maintenance", "backing-up", "unprotected"}
	sickWitnesses = []string{"on", "off"}
)

// findFault returns the lab's fault for the case; "" if the part cannot have the sickness.
func (c sickCase) findFault() string {
	if c.part == "processor" {
		return map[string]string{"slow": lab.StarveQEMU, "hung": lab.FreezeQEMU, stuttering: lab.FreezeQEMU}[c.sickness]
	}
	return map[string]string{"slow": lab.SlowDisk, "hung": lab.HangDisk, "full": lab.FillDisk, "failing": lab.FailDisk, copying: lab.SlowDisk}[c.sickness]
}

func (c sickCase) listPairs() (pairs []string) {
	values := strings.Split(c.String(), ",")
	for i, a := range values {
		for _, b := range values[i+1:] {
			pairs = append(pairs, a+" "+b)
		}
	}
	return pairs
}

func listSickCases() (all []sickCase) {
	for _, part := range sickParts {
		for _, sickness := range sicknesses {
			for _, host := range sickHosts {
				for _, state := range sickStates {
					hasNoQEMU := part == "processor" && state == "unprotected" && host != "primary"
					for _, witness := range sickWitnesses {
						if c := (sickCase{part, sickness, host, state, witness}); c.findFault() != "" && !hasNoQEMU {
							all = append(all, c)
						}
					}
				}
			}
		}
	}
	return all
}

// coverPairs returns few cases that have each possible pair of values.
func coverPairs(seed uint64) (chosen []sickCase) {
	all, covered := listSickCases(), map[string]bool{}
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	listNew := func(c sickCase) []string {
		return slices.DeleteFunc(c.listPairs(), func(p string) bool { return covered[p] })
	}
	for {
		best := slices.MaxFunc(all, func(a, b sickCase) int { return len(listNew(a)) - len(listNew(b)) })
		if len(listNew(best)) == 0 {
			return chosen
		}
		for _, p := range best.listPairs() {
			covered[p] = true
		}
		chosen = append(chosen, best)
	}
}

// knownHarms are the cases in which protection is most likely to do harm.
const knownHarms = `images,full,primary,copying-memory,on images,full,primary,maintenance,on images,full,both,protected,on
	images,hung,secondary,copying-disks,on images,slow,secondary,protected,off images,failing,primary,unprotected,on
	state,hung,primary,protected,on processor,slow,secondary,protected,on images,hung,secondary,protected,off
	images,copying,secondary,protected,off processor,stuttering,secondary,protected,on
	images,hung,primary,protected,on images,hung,both,protected,on`

// sickSample is how many cases of the seed join those.
const sickSample = 3

// chooseSickCases returns those of COLOD_SICK. Without that, a campaign covers all pairs.
func chooseSickCases(t *testing.T) (chosen []sickCase) {
	names := os.Getenv("COLOD_SICK")
	if names == "" && long {
		return coverPairs(seed)
	} else if names == "" {
		names, chosen = knownHarms, coverPairs(seed)[:sickSample]
	}
	all := listSickCases()
	for name := range strings.FieldsSeq(names) {
		i := slices.IndexFunc(all, func(c sickCase) bool { return c.String() == name })
		if i < 0 {
			t.Fatalf("COLOD_SICK: %s is no case of %s", name, fmt.Sprint(sickParts, sicknesses, sickHosts, sickStates, sickWitnesses))
		}
		chosen = append(chosen, all[i])
	}
	return chosen
}
