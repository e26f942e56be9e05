package platform

import (
	"bufio"
	"bytes"
	"strings"
)

// HostFacts are what a host can run. What is empty is not known.
type HostFacts struct {
	QEMU             string
	Machines, Models []string // of QEMU
	Guests           []string // of placement.CPUs, those that guests can have with all their features
	GuestFlags       []string // of QEMU's flags against speculation attacks, those that guests can have
	CPU              string   // model name
	Flags            []string // of the CPU, as in /proc/cpuinfo
	Accel            []string
}

// CPUInfo reads model and flags of the first CPU in /proc/cpuinfo.
func CPUInfo(info []byte) (model string, flags []string) {
	sc := bufio.NewScanner(bytes.NewReader(info))
	sc.Buffer(nil, 1<<20)
	for sc.Scan() && sc.Text() != "" {
		key, value, _ := strings.Cut(sc.Text(), ":")
		switch strings.TrimSpace(key) {
		case "model name":
			model = strings.TrimSpace(value)
		case "flags":
			flags = strings.Fields(value)
		}
	}
	return model, flags
}
