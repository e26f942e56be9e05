package flooded

import (
	"io"
	"sync"
)

// inlet is a temporary tap by which the frames that a Keeper (keeper.go) has kept for a takeover
// arrive at an outer port again. An outer port is a port of the bridge that leads out of the host.
// Its zero value is ready.
//
// To make it, the kernel holds a lock for milliseconds that takeovers need. So it is made for the
// port's first kept frame, which comes a heartbeat timeout before the takeovers. A host to which no
// switch floods has none.
type inlet struct {
	isPrepared bool // guarded by Keeper.mu
	opening    sync.WaitGroup
	tap        io.WriteCloser
	err        error
}

// prepare begins to open the inlet, unless that has begun.
func (in *inlet) prepare(bridge Bridge, port int) {
	if !in.isPrepared {
		in.isPrepared = true
		in.opening.Go(func() { in.tap, in.err = bridge.OpenInlet(port) })
	}
}

// write lets one frame arrive. It does nothing at a port that has replaced the frame's own.
func (in *inlet) write(buf []byte) error {
	if in.opening.Wait(); in.tap == nil {
		return in.err
	}
	_, err := in.tap.Write(buf)
	return err
}

func (in *inlet) close() {
	if in.opening.Wait(); in.tap != nil {
		in.tap.Close()
	}
}
