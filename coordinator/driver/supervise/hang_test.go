package supervise

import (
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"colod/coordinator/driver/supervise/lag"
	"colod/qmp/disk/diskflow"
)

// hangRun runs a judge with looks of the usual distance; it returns when QEMU
// was found to hang, and what was said last.
func hangRun(t *testing.T, looks int, look func(i int) vitals) (after time.Duration, reason string) {
	t.Helper()
	var j HangJudge
	now := time.Duration(0)
	for i := range looks {
		now += HangLook
		r, by := j.Look(now, look(i))
		if by != Nothing {
			return now - HangLook, r // since the first, which knows nothing of before
		}
		reason = r
	}
	return 0, reason
}

func TestHangJudge(t *testing.T) {
	const looks = 600
	for name, c := range map[string]struct {
		look  func(i int) vitals
		after time.Duration // 0: it does not hang
		says  string
	}{
		"idle":              {func(i int) vitals { return vitals{Answered: true, CPU: 7} }, 0, ""},
		"stopped, answered": {func(i int) vitals { return vitals{Answered: i%5 == 0, Stopped: true} }, 0, ""},
		"stopped":           {func(i int) vitals { return vitals{Stopped: true} }, hangStopped, "its process is stopped since 2s"},
		"stopped, waiting":  {func(i int) vitals { return vitals{Stopped: true, Waits: true} }, hangStopped, "its process is stopped"},
		"dead lock":         {func(i int) vitals { return vitals{CPU: 99} }, hangAfter, "has used no processor for 4s"},
		"busy":              {func(i int) vitals { return vitals{CPU: uint64(i)} }, 0, "its monitor is silent for 1m59.8s"},
		"now and then busy": {func(i int) vitals { return vitals{CPU: uint64(i / 19)} }, 0, "silent"},
		"starved":           {func(i int) vitals { return vitals{Runnable: true} }, 0, "silent"},
		"waits":             {func(i int) vitals { return vitals{Waits: true} }, 0, "it waits for the other host"},
		"waits and stalls":  {func(i int) vitals { return vitals{Waits: i < 100} }, 100*HangLook + hangAfter - HangLook, "no processor"},
		"one answer": {func(i int) vitals { return vitals{Answered: i == 15, CPU: 99} },
			15*HangLook + hangAfter, "no processor"},
		"stopped for a moment": {func(i int) vitals { return vitals{Stopped: i%10 != 0, CPU: uint64(i)} }, 0, "silent"},
	} {
		after, says := hangRun(t, looks, c.look)
		if after != c.after || !strings.Contains(says, c.says) || c.says == "" && says != "" {
			t.Errorf("%s: after %v, %q; want %v, %q", name, after, says, c.after, c.says)
		}
	}
}

// TestHangJudgeSlept: a look after a long sleep of ours is one look.
func TestHangJudgeSlept(t *testing.T) {
	var j HangJudge
	j.Look(time.Second, vitals{Answered: true})
	if r, by := j.Look(time.Hour, vitals{Stopped: true}); by != Nothing {
		t.Error(r)
	}
	if r, by := j.Look(2*time.Hour, vitals{Answered: true, Stopped: true}); by != Nothing || r != "" {
		t.Error(r)
	}
}

// TestHangJudgeDisks: a QEMU that waits for the other host's disk is well, and one that waits for
// the disk here is not.
func TestHangJudgeDisks(t *testing.T) {
	const mostPause = 8 * time.Second
	for name, c := range map[string]struct {
		look  func(i int) vitals
		after time.Duration
		by    Blame
	}{
		"waits for the disk here":       {func(i int) vitals { return vitals{CPU: 9} }, hangAfter, ThisVM},
		"waits for the other one":       {func(i int) vitals { return vitals{CPU: 9, Request: 7, Pause: true} }, mostPause, OtherDisk},
		"and its guest calculates":      {func(i int) vitals { return vitals{CPU: uint64(i), Request: 7, Pause: true} }, mostPause, OtherDisk},
		"and a checkpoint does":         {func(i int) vitals { return vitals{Answered: true, Request: 7, Pause: i > 10} }, mostPause, OtherDisk},
		"at the end of the copy":        {func(int) vitals { return vitals{Answered: true, IsSent: true, Copying: true} }, mostPause, OtherDisk},
		"while the guest is copied":     {func(i int) vitals { return vitals{CPU: 9, Request: 7, Pause: true, Copying: true} }, lag.MostLag, OtherDisk},
		"and answers":                   {func(i int) vitals { return vitals{Answered: true, Request: 7} }, lag.MostLag, OtherDisk},
		"the other one is slow":         {func(i int) vitals { return vitals{CPU: 9, Request: uint64(1 + i/10)} }, 0, Nothing},
		"the other one, then this one":  {func(i int) vitals { return vitals{CPU: 9, Request: uint64(max(15-i, 0))} }, hangAfter, ThisVM},
		"waits for the flush of a copy": {func(int) vitals { return vitals{CPU: 9, Backlog: diskflow.Backlog{IsFlushing: true}} }, lag.MostLag, OtherDisk},
		"the disk here hangs":           {func(int) vitals { return vitals{Blocked: true, Backlog: diskflow.Backlog{Answers: 1}} }, hangBlocked, ThisVM},
		"the disk here is slow": {func(i int) vitals {
			return vitals{Answered: i%30 == 0, Blocked: true, Backlog: diskflow.Backlog{Answers: uint64(1 + i/30)}}
		}, 0, Nothing},
		"a secondary waits for its disk": {func(int) vitals { return vitals{Blocked: true, IsSecondary: true} }, hangAfter, thisHost},
		"is stopped, and waits for both": {func(i int) vitals { return vitals{Stopped: true, Request: 7} }, hangStopped, ThisVM},
	} {
		var j HangJudge
		after, blamed := time.Duration(0), Nothing
		for i := 0; i < 600 && blamed == Nothing; i++ {
			after = time.Duration(i) * HangLook
			_, blamed = j.Look(after, c.look(i))
		}
		if blamed == Nothing {
			after = 0
		}
		if blamed != c.by || after != c.after {
			t.Errorf("%s: %d after %s, want %d after %s", name, blamed, after, c.by, c.after)
		}
	}
}

// TestSlowDiskIsKeptOnRequest: each flush takes a second.
func TestSlowDiskIsKeptOnRequest(t *testing.T) {
	for _, keep := range []bool{false, true} {
		after, says := hangRun(t, 600, func(i int) vitals {
			b := diskflow.Backlog{Oldest: uint64(1 + i/5), IsFlushing: true, Answers: uint64(i / 5)}
			return vitals{Answered: true, Request: b.Oldest, Backlog: b, KeepSlow: keep}
		})
		if strings.Contains(says, "too slow") == keep || after > 20*time.Second {
			t.Errorf("keep %v: %q after %v", keep, says, after)
		}
	}
}

func TestDeafJudge(t *testing.T) {
	deaf := func(look func(i uint64) Outputs) bool {
		var j DeafJudge
		for i := range uint64(200) {
			if _, d := j.Look(time.Duration(i)*500*time.Millisecond, look(i)); d {
				return true
			}
		}
		return false
	}
	for name, c := range map[string]struct {
		look func(i uint64) Outputs
		want bool
	}{
		"alone":               {func(i uint64) Outputs { return Outputs{} }, false},
		"idle":                {func(i uint64) Outputs { return Outputs{Session: "s"} }, false},
		"well":                {func(i uint64) Outputs { return Outputs{Session: "s", Heard: i, Said: i} }, false},
		"slow":                {func(i uint64) Outputs { return Outputs{Session: "s", Silences: i, Heard: i / 3, Said: i} }, false},
		"deaf":                {func(i uint64) Outputs { return Outputs{Session: "s", Silences: i, Heard: 7, Said: i} }, true},
		"deaf, seldom asked":  {func(i uint64) Outputs { return Outputs{Session: "s", Silences: i / 10, Heard: 7, Said: i} }, true},
		"a burst, then quiet": {func(i uint64) Outputs { return Outputs{Session: "s", Silences: min(i, 4), Heard: 7, Said: i} }, false},
		"nobody talks":        {func(i uint64) Outputs { return Outputs{Session: "s", Silences: i, Heard: 7, Said: 9} }, false},
		"sessions change":     {func(i uint64) Outputs { return Outputs{Session: string(rune('a' + i/4)), Silences: i, Said: i} }, false},
		"deaf, and the timer comes first": {func(i uint64) Outputs {
			return Outputs{Session: "s", Silences: min(i, 3), Unanswered: i, Heard: 7, Said: i}
		}, true},
		"slow, and the timer comes first": {func(i uint64) Outputs { return Outputs{Session: "s", Unanswered: 4 * i, Heard: i / 16, Said: i} }, false},
		"boots slowly": {func(i uint64) Outputs {
			o := Outputs{Session: "s", Boots: 1, Silences: i, Heard: 7, Said: i}
			if i >= 90 { // it is there 45 s after its reset
				o.Heard += i
			}
			if i == 0 {
				o.Boots = 0
			}
			return o
		}, false},
		"resets again and again": {func(i uint64) Outputs { return Outputs{Session: "s", Boots: 1 + i/50, Silences: i, Heard: 7, Said: i} }, false},
		"deaf after a reset":     {func(i uint64) Outputs { return Outputs{Session: "s", Boots: min(i, 1), Silences: i, Heard: 7, Said: i} }, true},
		"a reset during deafness": {func(i uint64) Outputs {
			return Outputs{Session: "s", Boots: i / 4, Silences: min(i, 8), Heard: 7, Said: i}
		}, false},
		"colod counts anew": {func(i uint64) Outputs { return Outputs{Session: "s", Silences: i % 4, Said: i} }, false},
	} {
		if got := deaf(c.look); got != c.want {
			t.Errorf("%s: deaf %v", name, got)
		}
	}
}

func TestReadProcess(t *testing.T) {
	cmd := exec.Command("sh", "-c", "while :; do read line || exit; done")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	pid := cmd.Process.Pid
	until := func(what string, fn func(vitals) bool) (last vitals) {
		t.Helper()
		for limit := time.Now().Add(time.Minute); ; time.Sleep(5 * time.Millisecond) {
			v, ok := ReadProcess(pid)
			if ok && fn(v) {
				return v
			}
			if time.Now().After(limit) {
				t.Fatalf("never: %s; %+v %v", what, v, ok)
			}
		}
	}
	idle := until("it is idle", func(v vitals) bool { return !v.Runnable && !v.Stopped && v.CPU > 0 })
	if err := cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	stopped := until("it is stopped", func(v vitals) bool { return v.Stopped })
	if _, err := in.Write([]byte("x\n")); err != nil {
		t.Fatal(err)
	}
	if v, _ := ReadProcess(pid); v.CPU != stopped.CPU || v.CPU < idle.CPU {
		t.Errorf("%d, %d, %d", idle.CPU, stopped.CPU, v.CPU)
	}
	if err := cmd.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	until("it has run", func(v vitals) bool { return v.CPU > stopped.CPU && !v.Stopped })
	in.Close()
	cmd.Wait()
	if _, ok := ReadProcess(pid); ok {
		t.Error("a process that is gone is read")
	}
}
