package compare

import (
	"time"

	"colod/internal/frame"
)

// This file lets package recording follow an Engine, so that it can store the calls and replay
// them.

// Observer sees every call of an Engine, in order and before the engine does, and every result. It
// must not keep anything that it is given.
type Observer interface {
	Primary(now int64, f *Frame)
	Input(now int64, buf []byte)
	FlowDef(id uint32, key frame.FlowKey)
	Descriptor(now int64, d *Descriptor)
	Raw(now int64, raw Raw)
	Received(now int64, n uint64)
	Logged(now int64, key frame.FlowKey, seq, end frame.Num)
	Notify(now int64)
	Tick(now int64)
	SetBudget(d time.Duration)
	SetBuffer(on bool)
	BeginCheckpoint(now int64)
	EndCheckpoint(now, resume int64)
	AbortCheckpoint(now int64)
	Solo(now int64)
	Out(out *Out)
}

// Observed is an Engine that an Observer can follow. Without an observer, this costs one comparison
// per call.
type Observed struct {
	Engine
	obs Observer // nil if there is none
}

// NewObserved is NewEngine for an engine that can be observed.
func NewObserved(cfg Config) *Observed { return &Observed{Engine: *NewEngine(cfg)} }

// SetObserver replaces the observer and returns the previous one. nil stands for none.
func (o *Observed) SetObserver(obs Observer) Observer {
	was := o.obs
	o.obs = obs
	return was
}

// Primary is Engine.Primary.
func (o *Observed) Primary(now int64, f *Frame) {
	if o.obs != nil {
		o.obs.Primary(now, f)
	}
	o.Engine.Primary(now, f)
}

// Input is Engine.Input; buf is the frame that p was parsed from.
func (o *Observed) Input(now int64, buf []byte, p *frame.Parsed) {
	if o.obs != nil {
		o.obs.Input(now, buf)
	}
	o.Engine.Input(now, p)
}

// FlowDef is Engine.FlowDef.
func (o *Observed) FlowDef(id uint32, key frame.FlowKey) {
	if o.obs != nil {
		o.obs.FlowDef(id, key)
	}
	o.Engine.FlowDef(id, key)
}

// Descriptor is Engine.Descriptor.
func (o *Observed) Descriptor(now int64, d *Descriptor) {
	if o.obs != nil {
		o.obs.Descriptor(now, d)
	}
	o.Engine.Descriptor(now, d)
}

// Raw is Engine.Raw.
func (o *Observed) Raw(now int64, raw *Raw) {
	if o.obs != nil {
		o.obs.Raw(now, *raw)
	}
	o.Engine.Raw(now, raw)
}

// Received is Engine.Received.
func (o *Observed) Received(now int64, n uint64) {
	if o.obs != nil {
		o.obs.Received(now, n)
	}
	o.Engine.Received(now, n)
}

// Logged is Engine.Logged.
func (o *Observed) Logged(now int64, key frame.FlowKey, seq, end frame.Num) {
	if o.obs != nil {
		o.obs.Logged(now, key, seq, end)
	}
	o.Engine.Logged(now, key, seq, end)
}

// Notify is Engine.Notify. The observer sees only calls that have an effect.
func (o *Observed) Notify(now int64) {
	if o.obs != nil && len(o.soft)+len(o.late) > 0 {
		o.obs.Notify(now)
	}
	o.Engine.Notify(now)
}

// Tick is Engine.Tick.
func (o *Observed) Tick(now int64) {
	if o.obs != nil {
		o.obs.Tick(now)
	}
	o.Engine.Tick(now)
}

// SetBudget is Engine.SetBudget.
func (o *Observed) SetBudget(d time.Duration) {
	if o.obs != nil {
		o.obs.SetBudget(d)
	}
	o.Engine.SetBudget(d)
}

// SetBuffer is Engine.SetBuffer.
func (o *Observed) SetBuffer(on bool) {
	if o.obs != nil {
		o.obs.SetBuffer(on)
	}
	o.Engine.SetBuffer(on)
}

// BeginCheckpoint is Engine.BeginCheckpoint.
func (o *Observed) BeginCheckpoint(now int64) {
	if o.obs != nil {
		o.obs.BeginCheckpoint(now)
	}
	o.Engine.BeginCheckpoint(now)
}

// EndCheckpoint is Engine.EndCheckpoint.
func (o *Observed) EndCheckpoint(now, resume int64) {
	if o.obs != nil {
		o.obs.EndCheckpoint(now, resume)
	}
	o.Engine.EndCheckpoint(now, resume)
}

// AbortCheckpoint is Engine.AbortCheckpoint.
func (o *Observed) AbortCheckpoint(now int64) {
	if o.obs != nil {
		o.obs.AbortCheckpoint(now)
	}
	o.Engine.AbortCheckpoint(now)
}

// Solo is Engine.Solo.
func (o *Observed) Solo(now int64) {
	if o.obs != nil {
		o.obs.Solo(now)
	}
	o.Engine.Solo(now)
}

// Out is Engine.Out. The observer sees each result.
func (o *Observed) Out() *Out {
	out := o.Engine.Out()
	if o.obs != nil {
		o.obs.Out(out)
	}
	return out
}
