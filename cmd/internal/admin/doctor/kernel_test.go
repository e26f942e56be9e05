package doctor

import "testing"

// TestKernelThatLosesTimers: only the packages are named that lack the corrections.
func TestKernelThatLosesTimers(t *testing.T) {
	for version, loses := range map[string]bool{
		"#1 SMP PREEMPT_DYNAMIC Debian 6.1.170-3 (2026-05-08)": true,
		"#1 SMP PREEMPT_DYNAMIC Debian 6.1.99-1 (2024-07-15)":  true,
		"#1 SMP PREEMPT_DYNAMIC Debian 6.1.194-1 (2026-11-20)": false,
		"#1 SMP PREEMPT_DYNAMIC Debian 6.1.195-1 (2026-12-16)": false,
		"#1 SMP PREEMPT_DYNAMIC Debian 6.12.38-1 (2025-07-16)": false,
		"#83-Ubuntu SMP PREEMPT_DYNAMIC Mon Jul 7 08:00:00":    false,
	} {
		if why := losesTimers(version); (why != "") != loses {
			t.Errorf("%s: %q", version, why)
		}
	}
}
