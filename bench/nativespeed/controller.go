package nativespeed

import (
	"reflect"
	"time"

	"colod/bench/rig"
	"colod/coordinator/config"
	"colod/coordinator/driver/cadence/pace"
)

// This file connects the model of a protected VM (model.go) to colod's controller, package pace,
// which decides when a checkpoint is due. A turn is the time for which the VM runs between two
// checkpoints.

// checkpoint is what a controller learns of a finished checkpoint.
type checkpoint struct {
	Now, Cost    time.Duration
	Ahead        time.Duration // the part of Cost in which the VM ran
	Bytes, Wire  uint64
	Zeros, Fresh uint64  // see pace.Details
	Rewritten    float64 // share of the pages that one of the last checkpoints had too
}

// plan says when the next checkpoint is due: after a time, or after so many changed bytes. 0 is
// never.
type plan struct {
	Interval  time.Duration
	Allowed   uint64
	RunsAhead bool // the VM does not wait for the secondary during that checkpoint
}

// controller chooses a VM's turns.
type controller interface{ decide(checkpoint) plan }

// ownController is that of this tree. It is called as coordinator/driver/cadence calls it.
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
