package api

import (
	"fmt"

	"colod/coordinator/config"
)

// GuestSize is how much memory and how many processors the VM has, or had last, and what this
// host's configuration says. The host that starts a VM decides.
type GuestSize struct {
	Memory       int64 `json:"memory"`        // bytes
	SMP          int   `json:"smp"`           // processors
	ConfigMemory int64 `json:"config_memory"` // memory in this host's configuration, in bytes
	ConfigSMP    int   `json:"config_smp"`    // processors in this host's configuration
	// Bytes of memory that the VM gets if this host starts it.
	NextMemory int64 `json:"next_memory"`
	NextSMP    int   `json:"next_smp"` // processors that the VM gets if this host starts it
}

// Differences returns one sentence for each size of the VM (memory, processors) that differs from
// the configuration of the given host.
func (s *GuestSize) Differences(host string) []string {
	if s == nil {
		return nil
	}
	memory := func(n int64) string { return config.Size(n).String() }
	count := func(n int64) string { return fmt.Sprint(n) }
	processors := "processors"
	if s.SMP == 1 {
		processors = "processor"
	}
	var all []string
	for _, v := range []struct {
		has, config, next int64
		what              string
		text              func(int64) string
	}{
		{s.Memory, s.ConfigMemory, s.NextMemory, "of memory", memory},
		{int64(s.SMP), int64(s.ConfigSMP), int64(s.NextSMP), processors, count},
	} {
		switch {
		case v.next != v.has:
			all = append(all, fmt.Sprintf("the VM has %s %s, and gets %s when host %s starts it the next time, as the configuration there says",
				v.text(v.has), v.what, v.text(v.next), host))
		case v.config != v.has:
			all = append(all, fmt.Sprintf("the VM has %s %s, and keeps this when host %s starts it, although the configuration there says %s",
				v.text(v.has), v.what, host, v.text(v.config)))
		}
	}
	return all
}
