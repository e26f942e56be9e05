package lab

import (
	"context"
	"errors"
	"fmt"
	"time"

	"colod/deploy/lab/line"
)

// DelayedWire delays the frames between the hosts a and b, through a line in this process. A line
// is an emulated link between two taps (package line), and a splice is its place in the lab's
// switch (line.go).
type DelayedWire struct {
	lab  *Lab
	line *line.Line
}

var wireSplice = splice{name: "delay", network: replNet, host: HostB}

// DelayWire puts a DelayedWire between host b and the hosts' network. The caller closes it.
func (l *Lab) DelayWire(ctx context.Context) (*DelayedWire, error) {
	w := &DelayedWire{lab: l}
	err := l.In(sw, func() (err error) {
		w.line, err = line.Open(line.Taps{Near: wireSplice.nearTap(), Far: wireSplice.farTap(), Offloads: true})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("delay the hosts' wire: %w", err)
	}
	if err := l.insertSplice(ctx, wireSplice); err != nil {
		return nil, errors.Join(fmt.Errorf("delay the hosts' wire: %w", err), w.Close())
	}
	return w, nil
}

// SetRoundTrip sets the time that the wire adds to a round trip.
func (w *DelayedWire) SetRoundTrip(d time.Duration) { w.line.Set(line.Settings{RTT: d}) }

// Close joins host b directly again.
func (w *DelayedWire) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return errors.Join(w.lab.removeSplice(ctx, wireSplice), w.line.Close())
}
