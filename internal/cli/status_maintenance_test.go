package cli

import (
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/internal/cli/clitest"
	"colod/internal/util/fallback"
	"colod/internal/util/termsafe"
)

// TestMaintenanceIsShown: status shows it next to the state, and its reason.
func TestMaintenanceIsShown(t *testing.T) {
	st := clitest.NewStatus("g", "h")
	st.Pairs[0].Maintenance = &api.MaintenanceInfo{Why: "new disks" + clitest.HostileText, Since: time.Now().Add(-5 * time.Minute)}
	var table strings.Builder
	printStatus(&table, st)
	if text := table.String(); strings.Count(text, "protected, maintenance") != 1 || !strings.Contains(text, "maintenance for 5m00s: new disks") || strings.Contains(text, clitest.HostileText) {
		t.Error(text)
	}
}

// TestWhatAnOperatorHolds: the status of a guest that is paused, or not protected because of maintenance, names the command that ends it.
func TestWhatAnOperatorHolds(t *testing.T) {
	st := clitest.NewStatus("g")
	st.Pairs[0].State, st.Pairs[0].Paused, st.Pairs[0].Maintenance = "solo", true, &api.MaintenanceInfo{Since: time.Now()}
	var b strings.Builder
	printStatus(&b, st)
	for _, want := range []string{"clients get no answer (colod vm resume g resumes it)\n", "(the guest is not protected before colod maintenance off)\n"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("%s does not say %s", b.String(), want)
		}
	}
}

// TestTakeoverHeldByMaintenance: the status of the secondary says how the guest comes back.
func TestTakeoverHeldByMaintenance(t *testing.T) {
	st := clitest.NewStatus("g")
	p := &st.Pairs[0]
	p.Role, p.Peer, p.Maintenance = "secondary", api.Peer{Node: "b"}, &api.MaintenanceInfo{Since: time.Now()}
	var b strings.Builder
	printStatus(&b, st)
	if want := "(b is lost: colod maintenance off lets this node take over)\n"; !strings.Contains(b.String(), want) {
		t.Errorf("%s does not say %s", b.String(), want)
	}
}

// TestModeIsShown: docs/reference/tuning.md says that the status shows the present mode.
func TestModeIsShown(t *testing.T) {
	st := clitest.NewStatus("g", "h")
	st.Pairs[0].Mode = "adaptive (epoch)"
	st.Pairs[1].Mode, st.Pairs[1].Role = "epoch", "secondary"
	var b strings.Builder
	printStatus(&b, st)
	if strings.Count(b.String(), "mode: ") != 1 || !strings.Contains(b.String(), "  mode: adaptive (epoch)\n") {
		t.Error(b.String())
	}
}

// TestCopyIsShown: how far the first copy is stands in the table, not only in JSON.
func TestCopyIsShown(t *testing.T) {
	st := clitest.NewStatus("g")
	st.Pairs[0].Disks = &api.DiskStatus{Copying: &api.DiskCopy{Disk: 1, Done: 5 << 30, Total: 20 << 30}}
	var b strings.Builder
	printStatus(&b, st)
	if !strings.Contains(b.String(), "copying disk 1 to the other node: 25 % of 20 GiB\n") {
		t.Error(b.String())
	}
	b.Reset()
	st.Pairs[0].Disks.Copying.Comparing = true
	printStatus(&b, st)
	if !strings.Contains(b.String(), "comparing disk 1 with the other node's: 25 % of 20 GiB\n") {
		t.Error(b.String())
	}
}

// TestMemoryCopyIsShown: how far the copy of the memory is, and what it costs the guest.
func TestMemoryCopyIsShown(t *testing.T) {
	st := clitest.NewStatus("g")
	c := &api.MemoryCopy{Done: 4 << 30, Total: 16 << 30, Pace: api.Pace{Rate: 100 << 20, Left: 31}}
	st.Pairs[0].Memory = &api.MemoryStatus{Copying: c}
	for _, want := range []string{
		"copying the memory to the other node: 25 % of 16 GiB, 100 MiB/s, 31s left\n",
		"copying the memory to the other node: 25 % of 16 GiB, 100 MiB/s; the guest changes 200 MiB/s and runs 30 % slower until the copy ends\n",
	} {
		var b strings.Builder
		printStatus(&b, st)
		if !strings.Contains(b.String(), want) {
			t.Errorf("%s does not say %s", b.String(), want)
		}
		c.Left, c.Changes, c.Slowed = 0, 200<<20, 30
	}
}

// TestSizeIsShown: what the guest has and the configuration does not say.
func TestSizeIsShown(t *testing.T) {
	st := clitest.NewStatus("g")
	st.Pairs[0].Node = "b"
	st.Pairs[0].Size = &api.GuestSize{Memory: 8 << 30, SMP: 1, ConfigMemory: 4 << 30, ConfigSMP: 2, NextMemory: 8 << 30, NextSMP: 2}
	var b strings.Builder
	printStatus(&b, st)
	for _, want := range []string{
		"  the VM has 8G of memory, and keeps this when host b starts it, although the configuration there says 4G\n",
		"  the VM has 1 processor, and gets 2 when host b starts it the next time, as the configuration there says\n",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("%s does not say %s", b.String(), want)
		}
	}
}

// TestCausesAreShown: why the other node cannot be reached, and its fallbacks, stand below the pair's state.
func TestCausesAreShown(t *testing.T) {
	st := clitest.NewStatus("g")
	st.Pairs[0].Peers = []api.Peer{{Node: "b", Error: "its certificate is of another authority" + clitest.HostileText}, {Node: "c", Up: true, Error: "old"}}
	st.Fallbacks = []fallback.Fallback{{Name: "slow-host", Effect: "it is slow", Cause: clitest.HostileText, Fix: "hurry"}}
	st.Pairs[0].Fallbacks = []fallback.Fallback{{Name: "no-kvm", Node: "b", Effect: "it runs without KVM", Cause: "there is none", Fix: "get one"}}
	var b strings.Builder
	printStatus(&b, st)
	if s := b.String(); !strings.Contains(s, "  no connection to b: its certificate is of another authority") || strings.Contains(s, clitest.HostileText) ||
		strings.Contains(s, "to c") || !strings.Contains(s, "\nfallback slow-host: it is slow: ") ||
		!strings.Contains(s, "\n  fallback no-kvm: on host b, it runs without KVM: there is none\n    fix: get one\n") {
		t.Error(s)
	}
	st.Fallbacks, st.Pairs[0].Fallbacks = nil, nil
	b.Reset()
	if printStatus(&b, st); strings.Contains(b.String(), "fallback") {
		t.Error(b.String())
	}
}

func TestHostileStringsOnTheTerminal(t *testing.T) {
	st := clitest.NewHostileStatus()
	var table strings.Builder
	printStatus(&table, st)
	event := eventLine(api.Event{Pair: clitest.HostileText, From: clitest.HostileText, State: clitest.HostileText, Role: clitest.HostileText, Reason: clitest.HostileText})
	for name, text := range map[string]string{"status": table.String(), "events": event} {
		for line := range strings.Lines(text) {
			if line = strings.TrimSuffix(line, "\n"); termsafe.Line(line) != line {
				t.Errorf("%s writes %q", name, line)
			}
		}
	}
}
