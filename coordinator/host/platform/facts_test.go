package platform

import (
	"strings"
	"testing"
)

// TestCPUInfo: what the kernel says of the CPU is understood.
func TestCPUInfo(t *testing.T) {
	model, flags := CPUInfo([]byte("processor\t: 0\nmodel name\t: A B\nflags\t\t: fpu vme\n\nprocessor\t: 1\nmodel name\t: C\n"))
	if model != "A B" || strings.Join(flags, ",") != "fpu,vme" {
		t.Error(model, flags)
	}
}
