package nativespeed

import (
	_ "embed"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"time"

	"colod/bench/rig"
	"colod/coordinator/config"
	"colod/coordinator/pace"
)

// checkpoint is what a controller learns of one.
type checkpoint struct {
	Now, Cost    time.Duration
	Ahead        time.Duration // the part of Cost in which the VM ran
	Bytes, Wire  uint64
	Zeros, Fresh uint64  // see pace.Details
	Rewritten    float64 // share of the pages that one of the last checkpoints had too
}

// plan says when the next checkpoint is due: after a time, or after so many changed bytes. 0 is never.
type plan struct {
	Interval  time.Duration
	Allowed   uint64
	RunsAhead bool // the VM does not wait for the secondary in it
}

// controller chooses a VM's turns.
type controller interface{ decide(checkpoint) plan }

// ownController is that of this tree. It is called as coordinator/cadence calls it.
type ownController struct{ *pace.Controller }

func (c ownController) decide(k checkpoint) plan {
	c.SetRewritten(k.Rewritten)
	c.SetDetails(pace.Details{Ahead: k.Ahead, Wire: k.Wire, Zeros: k.Zeros, Fresh: k.Fresh})
	c.Checkpoint(k.Now, k.Bytes, k.Cost, 0)
	return plan{c.Interval(), c.Allowed(), !c.Brakes}
}

// readDefaults returns the settings that colod ships with.
func readDefaults(t *rig.TB) pace.Config {
	var p config.Pair
	for field := range reflect.TypeOf(p.Checkpoint).Fields() {
		t.Must(p.SetValue("checkpoint."+field.Tag.Get("yaml"), field.Tag.Get("default")))
	}
	return pace.Config{
		Idle: p.Checkpoint.IdleInterval.D(), Limit: p.Checkpoint.DirtyLimit.Bytes(),
		MaxPause: p.Checkpoint.MaxPause.D(), MaxSlowdown: float64(p.Checkpoint.MaxSlowdownPercent) / 100,
	}
}

// fixedTurns stands for clients whose responses differ at an even pace. They wait for each whole
// checkpoint, so the server gains nothing by running ahead.
type fixedTurns time.Duration

func (d fixedTurns) decide(checkpoint) plan { return plan{Interval: time.Duration(d)} }

//go:embed programs/earlier.go
var earlierSource []byte

// buildEarlier returns a program around the controller of an earlier revision.
func buildEarlier(t *rig.TB, revision string) string {
	if _, err := os.Stat(revision); err == nil {
		t.Fatalf("-base %s: this benchmark builds the earlier controller from its source, so name a revision", revision)
	}
	dir := t.TempDir()
	run := func(dir string, args ...string) string {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir = dir
		return runCommand(t, cmd)
	}
	top := run("", "git", "rev-parse", "--show-toplevel")
	run(top, "git", "archive", "-o", filepath.Join(dir, "tree.tar"), "--end-of-options", revision, "go.mod", "go.sum", "coordinator/pace")
	run(dir, "tar", "xf", "tree.tar")
	t.Must(os.WriteFile(filepath.Join(dir, "earlier.go"), earlierSource, 0o644))
	run(dir, "go", "build", "-trimpath", "earlier.go")
	return filepath.Join(dir, "earlier")
}

// earlierController asks a process of that program.
type earlierController struct {
	t   *rig.TB
	in  *json.Encoder
	out *json.Decoder
}

func startEarlier(t *rig.TB, program string, settings pace.Config) earlierController {
	cmd := exec.Command(program)
	in, err := cmd.StdinPipe()
	t.Must(err)
	out, err := cmd.StdoutPipe()
	t.Must(err)
	cmd.Stderr = os.Stderr
	t.Start(cmd)
	c := earlierController{t, json.NewEncoder(in), json.NewDecoder(out)}
	t.Must(c.in.Encode(settings))
	return c
}

func (c earlierController) decide(k checkpoint) (p plan) {
	c.t.Must(c.in.Encode(k))
	c.t.Must(c.out.Decode(&p))
	return p
}
