package coordinator

import (
	"bytes"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/test/must"
)

// TestVMThatKVMCannotRun: QEMU reports that fault with the same STOP as a pause, and the other
// host's copy takes over.
func TestVMThatKVMCannotRun(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	v := p.QEMU("a")
	v.Halt("internal-error")
	p.protected("b", "a")
	if v.Lives() {
		t.Error("the VM was not ended")
	}
}

// TestCrashedGuest: the status and the events name a crash of the VM's operating system, and a
// reboot starts the VM again.
func TestCrashedGuest(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	v := p.QEMU("a")
	v.Halt("guest-panicked")
	st := p.await("a", "the crash in the status", func(s api.PairStatus) bool { return s.Halted != "" })
	if st.State != "protected" || st.Paused || !strings.Contains(st.Reason, "crashed") {
		t.Errorf("status %+v", st)
	}
	told := false
	if err := p.hosts["a"].client.Select(t.Context(), api.EventQuery{NoFollow: true}, func(e api.Event) error {
		told = told || strings.Contains(e.Reason, "crashed")
		return nil
	}); err != nil || !told {
		t.Errorf("no event tells of the crash: %v", err)
	}
	if _, err := p.hosts["a"].client.Ask(t.Context(), "g", pair.OpReboot, -1); err != nil {
		t.Fatal(err)
	}
	p.await("a", "the guest after the reboot", func(s api.PairStatus) bool { return s.Halted == "" && s.State == "protected" })
	if p.QEMU("a") != v {
		t.Error("the VM was replaced")
	}
}

// TestRebootOfACrashedGuest: if both copies crash, the VM is reset and stays protected. Its last
// output on the console is kept. If only the primary crashes, the secondary takes over.
func TestRebootOfACrashedGuest(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	for _, name := range []string{"a", "b"} {
		n := p.prepare(name)
		n.cfg.Pairs[0].VM.OnCrash = "reboot"
		p.launch(n)
	}
	p.protected("a", "b")
	v := p.QEMU("a")
	must.OK(t, v.Print("Kernel panic - not syncing\n"))
	maintain := func(on bool) {
		_, err := p.hosts["a"].client.Do(t.Context(), "g", pair.OpMaintenance, api.OpRequest{On: on})
		must.OK(t, err)
	}
	maintain(true) // holds the reboot back until the test has seen the crash
	p.QEMU("b").Crash()
	v.Crash()
	p.await("a", "the crash in the status", func(s api.PairStatus) bool { return s.Halted != "" })
	maintain(false)
	st := p.await("a", "the guest after the reboot", func(s api.PairStatus) bool { return s.Halted == "" && s.State == "protected" })
	if p.QEMU("a") != v {
		t.Error("the VM was replaced")
	}
	if len(st.Crashes) != 1 || st.Crashes[0].Kind != "panic" {
		t.Fatalf("crashes %+v", st.Crashes)
	}
	var said bytes.Buffer
	if err := p.hosts["a"].client.CrashFile(t.Context(), "g", st.Crashes[0].ID, "console.log", &said); err != nil || !strings.Contains(said.String(), "Kernel panic") {
		t.Errorf("the console's log: %q, %v", said.String(), err)
	}
	for _, name := range []string{"screen.png", "crash.json", "..%2f..%2fconsole.log"} {
		if err := p.hosts["a"].client.CrashFile(t.Context(), "g", st.Crashes[0].ID, name, &said); err == nil {
			t.Errorf("%s is there", name)
		}
	}
	v.Crash()
	p.protected("b", "a")
}

// TestCrashOfASecondaryOutlivesColod, which reboots it after a takeover. A checkpoint ends the
// crash.
func TestCrashOfASecondaryOutlivesColod(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.VMYAML = ", on_crash: reboot"
	p.start("a")
	p.start("b")
	p.protected("a", "b")
	crashes := p.hosts["b"].daemon.roster.Driver("g").Crashes
	_, err := p.do("a", pair.OpPause) // so no checkpoint comes
	must.OK(t, err)
	p.QEMU("b").Crash()
	must.Come(t, "the note for the next colod", func() bool { return crashes.Present() == pair.CrashPanic })
	_, err = p.do("a", pair.OpCont)
	must.OK(t, err)
	must.Come(t, "the end of the note", func() bool { return crashes.Present() == "" })
}
