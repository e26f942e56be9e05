package lag

import (
	"strings"
	"testing"
	"time"

	"colod/qmp/disk/diskflow"
)

// round is what one answer to a client takes, in ms and in this order.
type round struct {
	write, flush int // waits for the other host's disk
	work         int // the working time of the VM, including its waits for its own disk
	output       int // wait for the secondary's answer beyond the fair time
	own, other   int // turns of a checkpoint; there is none without the latter

	written, state uint64 // bytes
	isStarved      bool
	isCopying      bool
	isLate         bool // the checkpoint is for the secondary's silence
}

// sampleAt returns what the judge sees at a time, if the round repeats.
func (r round) sampleAt(now int) Sample {
	length := r.write + r.flush + r.work + r.output + r.own + r.other
	n, at := uint64(now/length), now%length
	s := Sample{Name: "s", Checkpoints: 1, IsCopying: r.isCopying, IsStarved: r.isStarved,
		OutputWait: time.Duration(n) * time.Duration(r.output) * time.Millisecond}
	if r.write+r.flush > 0 {
		s.Disks = diskflow.Backlog{Oldest: 2*n + 1, OldestWrite: 2*n + 1, Answers: 2*n + 1, Bytes: (n + 1) * r.written}
	}
	switch {
	case r.write+r.flush == 0:
	case at >= r.write+r.flush:
		s.Disks.Oldest, s.Disks.OldestWrite, s.Disks.Answers = 0, 0, s.Disks.Answers+2
	case at >= r.write:
		s.Disks.Oldest, s.Disks.Answers, s.Disks.IsFlushing = s.Disks.Oldest+1, s.Disks.Answers+1, true
	}
	if r.other == 0 {
		return s
	}
	s.Checkpoints, s.StateBytes = s.Checkpoints+n, n*r.state
	if r.isLate {
		s.LateCheckpoints = n
	}
	switch left := length - at; {
	case left <= r.other:
		s.Turn, s.StateBytes = OtherTurn, s.StateBytes+r.state
	case left <= r.other+r.own:
		s.Turn = OwnTurn
	}
	return s
}

// TestJudge has a VM serve a client for an hour. A sick host is found within 45 s, whatever ails
// it.
func TestJudge(t *testing.T) {
	const look = 200
	for name, c := range map[string]struct {
		round
		part Part
		says string
	}{
		"a spinning disk":                 {round{write: 1, flush: 46, written: 4096}, None, ""},
		"bulk writes to one":              {round{write: 400, flush: 2001, written: 32 << 20}, None, ""},
		"distant hosts":                   {round{write: 40, flush: 43, written: 4096}, None, ""},
		"a slow flush now and then":       {round{write: 1, flush: 2000, work: 10_000, written: 4096}, None, ""},
		"a link that the copy has filled": {round{write: 300, flush: 311, work: 20, written: 4096, isCopying: true}, None, ""},
		"as slow as the primary's disk":   {round{write: 1, flush: 600, work: 600, written: 4096}, None, ""},
		"all answers differ":              {round{work: 1, own: 5, other: 61, state: 1 << 20}, None, ""},
		"the same on a busy host":         {round{work: 5, output: 60, own: 30, other: 182, state: 256 << 10}, None, ""},
		"the same on a distant one":       {round{work: 1, own: 5, other: 151}, None, ""},
		"a distant host's output":         {round{work: 26, output: 23}, None, ""},
		"a somewhat slower processor":     {round{work: 301, output: 150}, None, ""},
		"large checkpoints at 100 Mbit/s": {round{work: 101, own: 50, other: 20_000, state: 230 << 20}, None, ""},
		"a secondary that is often late":  {round{work: 31, output: 20, other: 40, isLate: true}, None, ""},
		"a starved primary":               {round{write: 1, flush: 10, work: 701, own: 2000, other: 30, isStarved: true}, None, ""},

		"a dying disk":                     {round{write: 1, flush: 400, work: 60, written: 4096}, OtherDisk, "it is too slow"},
		"a dying disk during a copy":       {round{write: 20, flush: 421, work: 60, written: 4096, isCopying: true}, OtherDisk, "it is too slow"},
		"a congested link":                 {round{write: 300, flush: 311, work: 20, written: 4096}, OtherDisk, "it or the link to it is too slow"},
		"slow checkpoints":                 {round{work: 21, output: 150, own: 5, other: 900, state: 1 << 20}, OtherQEMU, "it is too slow"},
		"one that runs ten times a second": {round{write: 100, flush: 101, work: 210, output: 420}, OtherQEMU, "it is too slow"},
		"late output":                      {round{work: 61, output: 440}, OtherQEMU, "it is too slow"},
		"a QEMU that hardly runs":          {round{write: 500, flush: 1, work: 21, output: 150, other: 900}, OtherQEMU, "it is too slow"},
		"one that runs twice a second":     {round{write: 330, flush: 1, work: 9, other: 190, state: 256 << 10, isLate: true}, OtherQEMU, "it is too slow"},
		"both are stopped in turns":        {round{write: 400, flush: 401, work: 1000, isStarved: true}, OtherDisk, "it or the link to it is too slow"},
		"both hosts are starved":           {round{work: 201, output: 150, own: 700, other: 1200}, OtherQEMU, "it is too slow"},
	} {
		var j, keeper Judge
		var v Verdict
		now := 0
		for ; v.Part == None && now < 3600_000; now += look {
			s := c.sampleAt(now)
			v = j.Look(look*time.Millisecond, s)
			if s.KeepSlow = true; keeper.Look(look*time.Millisecond, s).Part != None {
				t.Fatalf("%s: a slow secondary is not kept on request", name)
			}
		}
		if v.Part != c.part || v.IsSilent || !strings.HasPrefix(v.Reason, c.says) || v.Part != None && now > 45_000 {
			t.Errorf("%s: after %d s: %+v, want part %d and %q", name, now/1000, v, c.part, c.says)
		}
		if v.Part != None && j.Look(look*time.Millisecond, j.last).Part == None {
			t.Errorf("%s: the verdict ends between two answers", name)
		}
		if v := j.Look(look*time.Millisecond, Sample{Name: "next"}); v.Part != None {
			t.Errorf("%s: the next session inherits %q", name, v.Reason)
		}
	}
}

// TestOneDiskHangs: the answers of another disk do not excuse it.
func TestOneDiskHangs(t *testing.T) {
	for keep, want := range map[bool]time.Duration{false: MostLag, true: mostKept} {
		var j Judge
		var v Verdict
		var now time.Duration
		for answers := uint64(1); v.Part == None && now < time.Hour; answers += 100 {
			v = j.Look(time.Second, Sample{Disks: diskflow.Backlog{Oldest: 7, Answers: answers}, KeepSlow: keep})
			now += time.Second
		}
		if !v.IsSilent || v.Part != OtherDisk || now != want+time.Second {
			t.Errorf("keep %v: %+v after %v", keep, v, now)
		}
	}
}

// TestSilenceAfterSomeLag: a disk that stops answering is named as silent, also if it was slow
// before.
func TestSilenceAfterSomeLag(t *testing.T) {
	var j Judge
	var v Verdict
	for n := uint64(1); v.Part == None && n < 100; n++ {
		v = j.Look(time.Second, Sample{Disks: diskflow.Backlog{Oldest: min(n, 4), OldestWrite: min(n, 4), Answers: min(n, 4)}})
	}
	if !v.IsSilent {
		t.Errorf("%+v", v)
	}
}

// TestBackupIsNoWait: the VM does not wait for a backup's questions to the other host.
func TestBackupIsNoWait(t *testing.T) {
	var j Judge
	for n := range uint64(3600) {
		if v := j.Look(time.Second, Sample{Disks: diskflow.Backlog{Oldest: 2 + n, Answers: 1}}); v.Part != None {
			t.Fatalf("after %d s: %+v", n, v)
		}
	}
}

// TestQuickRequestsExcuseNoLateOutput: the disk answers at once, and clients wait all the time.
func TestQuickRequestsExcuseNoLateOutput(t *testing.T) {
	var j Judge
	for n := range uint64(20) {
		s := Sample{OutputWait: time.Duration(n) * time.Second, Disks: diskflow.Backlog{Answers: 50 * n}}
		if j.Look(time.Second, s).Part == OtherQEMU {
			return
		}
	}
	t.Errorf("the lag is %v after 20 s", j.Lag())
}
