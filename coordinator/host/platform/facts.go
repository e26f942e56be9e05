package platform

import (
	"bufio"
	"bytes"
	"strings"
)

// HostFacts say what a host can run. An empty field is not known.
type HostFacts struct {
	QEMU             string
	Machines, Models []string // QEMU's machine types and CPU models
	Guests           []string // the models of placement.CPUs that VMs can have with all features
	GuestFlags       []string // QEMU's flags against speculation attacks that VMs can have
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
