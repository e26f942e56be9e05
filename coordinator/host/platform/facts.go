package platform

import (
	"bufio"
	"bytes"
	"strings"
)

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
