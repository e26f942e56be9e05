package wizard

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"colod/cmd/internal/admin/setup"
	"colod/coordinator/api"
	"colod/internal/exitcode"
)

// TestAsk: an Enter takes the default, Ctrl-C ends the question, and without a terminal nobody is
// asked.
func TestAsk(t *testing.T) {
	var shown bytes.Buffer
	w := &Wizard{Out: &shown, In: bufio.NewReader(strings.NewReader("\n other \n")), Interactive: true}
	for _, want := range []string{"a", "other", "a"} { // the last one at the end of the input
		if got, err := w.ask(t.Context(), "Name", "a"); got != want || err != nil {
			t.Errorf("%q, %v; want %q", got, err, want)
		}
	}
	if !strings.HasPrefix(shown.String(), "Name [a]: ") {
		t.Errorf("it shows %q", shown.String())
	}
	silent, end := io.Pipe()
	defer end.Close()
	w.In = bufio.NewReader(silent)
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	if _, err := w.ask(ctx, "Name", "a"); !errors.Is(err, exitcode.ErrInterrupted) {
		t.Errorf("interrupted: %v", err)
	}
	w.Interactive = false
	if got, err := w.ask(t.Context(), "Name", "a"); got != "a" || err != nil {
		t.Errorf("without a terminal: %q, %v", got, err)
	}
}

// TestWitnessAddress: a new certificate is for the address that the hosts use, which the witness
// may not know.
func TestWitnessAddress(t *testing.T) {
	var shown bytes.Buffer
	code := setup.Code{Role: setup.Witness, Address: "198.51.100.1:7419"}
	w := &Wizard{Out: &shown, witnessAddress: "203.0.113.3"}
	w.showCode(code)
	if want := "./colod-witness setup " + code.String() + " --address 203.0.113.3\n"; !strings.Contains(shown.String(), want) {
		t.Errorf("it shows %q, without %q", shown.String(), want)
	}
}

func TestListPeersUp(t *testing.T) {
	cl := &api.Cluster{Node: "a", Nodes: []api.ClusterNode{{Name: "a", Up: true}, {Name: "b"}, {Name: "c", Up: true}}}
	if up := listPeersUp(cl); len(up) != 1 || up[0] != "c" {
		t.Error(up)
	}
}
