package proxy

import (
	"fmt"
	"io"
	"net"
	"regexp"
	"testing"
	"time"

	"colod/compare"
	"colod/internal/frame"
	"colod/internal/test/must"
)

// TestReconfigure: a tolerance comes and goes with a checkpoint each, and so does a comparison
// timeout.
func TestReconfigure(t *testing.T) {
	p := newPair(t)
	p.knows(p.client, "eth0", p.mac, vmIP)
	p.serve(80, func(side int, c net.Conn) {
		fmt.Fprintf(c, "id=%d;", side)
		io.Copy(io.Discard, c)
	})
	p.protect(0, 1)
	rule := compare.Tolerance{Name: "id", Kind: frame.KindTCP, Port: 80, Pattern: regexp.MustCompile(`id=(\d);`)}
	p.proxy[0].Reconfigure(6*time.Second, 6*time.Second, []compare.Tolerance{rule})
	if budget := p.proxy[0].Stats().Budget; budget != 5*time.Second {
		t.Errorf("the timeout is %v before the checkpoint", budget)
	}
	p.checkpoint(0, 1)
	answer := make([]byte, len("id=0;"))
	_, err := io.ReadFull(p.dial(vmIP, 80), answer)
	st := p.proxy[0].Stats()
	if must.OK(t, err); string(answer) != "id=0;" || st.Budget != 6*time.Second || len(st.Tolerated) != 1 || st.Tolerated[0].Uses == 0 {
		t.Fatalf("with the tolerance: %q, %+v", answer, st)
	}

	p.proxy[0].Reconfigure(6*time.Second, 6*time.Second, nil)
	p.checkpoint(0, 1)
	p.dial(vmIP, 80)
	must.Come(t, "the divergence", func() bool { return p.proxy[0].Stats().ByReason[compare.ReasonPayload.String()] > 0 })
}
