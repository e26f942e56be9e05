package priority

import (
	"fmt"
	"os"
)

// firstVictim is the highest oom_score_adj: see proc(5).
const firstVictim = "1000\n"

func scorePath(pid int) string { return fmt.Sprintf("/proc/%d/oom_score_adj", pid) }

// MarkExpendable makes a process the first choice of the OOM killer.
func MarkExpendable(pid int) error { return os.WriteFile(scorePath(pid), []byte(firstVictim), 0) }

// UnmarkExpendable gives a marked process the score of this one. That needs no privilege, because
// Linux allows any score down to the inherited one.
func UnmarkExpendable(pid int) error {
	if now, _ := os.ReadFile(scorePath(pid)); string(now) != firstVictim {
		return nil // or it has ended
	}
	own, err := os.ReadFile(scorePath(os.Getpid()))
	if err != nil {
		return err
	}
	err = os.WriteFile(scorePath(pid), own, 0)
	if line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); len(line) == 0 {
		return nil // it is ending, and its files belong to root
	}
	return err
}
