package session

import (
	"context"
	"io"
	"net"
	"testing"

	"colod/coordinator/config"
	"colod/coordinator/platform"
	"colod/internal/test/must"
	"colod/qmp/relay"
)

// relayOrder keeps the options of the relay that is asked for.
type relayOrder struct {
	platform.Platform
	options *relay.Options
}

func (o *relayOrder) PrimaryRelay(_ string, _ func(context.Context) (net.Conn, error), opt relay.Options) (platform.Relay, error) {
	o.options = &opt
	return nil, io.EOF
}

// TestNoPagesAhead: those of a few VMs would fill the link.
func TestNoPagesAhead(t *testing.T) {
	s, err := New("s", "b")
	must.OK(t, err)
	var order relayOrder
	_, _ = (&Streams{Pair: &config.Pair{}, Platform: &order}).Connect(s, 1<<30, nil)
	if order.options.ReadsAhead != nil {
		t.Error("the relay may send pages between checkpoints")
	}
}
