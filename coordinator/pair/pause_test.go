package pair

import (
	"strings"
	"testing"
)

// TestPauseDuringCopy: QEMU stops and resumes the VM at the end of a copy. That neither fulfils
// an operator's pause nor ends it.
func TestPauseDuringCopy(t *testing.T) {
	const ask, stop, resume = "event a Ask ID=9 Op=pause; settle;", "event a VMStopped;", "event a VMResumed;"
	for name, lines := range map[string]string{
		"before the stop":  ask + stop + resume + "go a",
		"during the stop":  stop + ask + resume + "go a",
		"at the secondary": "event b Ask ID=9 Op=pause; settle;" + stop + resume + "go a",
		"the copy fails":   stop + ask + resume + "event b QEMUDied Reason=killed; settle; go a",
	} {
		t.Run(name, func(t *testing.T) {
			s := newStory(t)
			s.tell(whileCopying)
			shown := s.tell(lines + "; pass 10s")
			paused, answered := strings.Index(shown, "a -> PauseVM"), strings.Index(shown, "-> Answer ID=9\n")
			if paused < 0 || answered < paused || !s.host("a").m.Paused() {
				t.Errorf("the guest is not paused before the answer:\n%s", shown)
			}
		})
	}
}
