package qmp

import (
	"context"
	"encoding/json"

	goqemu "github.com/digitalocean/go-qemu/qmp"
	"github.com/digitalocean/go-qemu/qmp/raw"
)

// This file adapts a [Monitor] to the library go-qemu, so that colod can use that library's Go
// types for QMP commands.

// typed offers the commands of go-qemu with their types, which are of QEMU 2.11, over our
// transport. The commands end with ctx.
func (m *Monitor) typed(ctx context.Context) *raw.Monitor { return raw.NewMonitor(library{ctx, m}) }

// library is a [goqemu.Monitor].
type library struct {
	ctx context.Context // the Run of go-qemu's interface takes no context
	m   *Monitor
}

// Connect does nothing: the monitor is connected.
func (library) Connect() error { return nil }

// Disconnect does nothing: the monitor belongs to its owner.
func (library) Disconnect() error { return nil }

// Run takes a command as QEMU reads it, and returns the answer as QEMU writes it. An error of QEMU
// is an [Error].
func (l library) Run(command []byte) ([]byte, error) {
	var c struct {
		Execute   string          `json:"execute"`
		Arguments json.RawMessage `json:"arguments"`
	}
	if err := json.Unmarshal(command, &c); err != nil {
		return nil, err
	}
	var answer struct {
		Return json.RawMessage `json:"return"`
	}
	if err := l.m.Run(l.ctx, c.Execute, c.Arguments, &answer.Return); err != nil {
		return nil, err
	}
	return json.Marshal(answer)
}

// Events refuses: a [Subscription] receives all events.
func (library) Events(context.Context) (<-chan goqemu.Event, error) {
	return nil, goqemu.ErrEventsNotSupported
}
