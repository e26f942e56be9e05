package cli

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/registry"
	"colod/internal/admin/setup"
	"colod/internal/test/must"
)

// TestSetupRefuses what cannot work before it looks at the host.
func TestSetupRefuses(t *testing.T) {
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"setup", "host@198.51.100.1/abc"}, "not a whole code"},
		{[]string{"setup", "--undo", "host@198.51.100.1/abc"}, "--undo takes no code"},
		{[]string{"setup", "--etcd", "https://192.0.2.1:2379"}, "--etcd-ca"},
		{[]string{"setup", "--etcd-ca", "ca.pem"}, "--etcd-ca"},
		{[]string{"setup", "--etcd", "http://192.0.2.1:2379", "--etcd-ca", "a", "--etcd-cert", "b", "--etcd-key", "c"}, "with TLS"},
		{[]string{"setup", "--etcd", "https://192.0.2.1:2379", "--etcd-ca", "a", "--etcd-cert", "b", "--etcd-key", "c", "--witness-ssh", "m"}, "choose one"},
	} {
		var said bytes.Buffer
		if code := execute(t.Context(), "", c.args, io.Discard, &said); code != exitUsage || !strings.Contains(said.String(), c.want) {
			t.Errorf("%v: exit code %d, %s", c.args, code, said.String())
		}
	}
}

// TestAsk: an Enter takes the default, Ctrl-C ends the question, and without a terminal nobody is asked.
func TestAsk(t *testing.T) {
	var shown bytes.Buffer
	s := &setting{to: &shown, answers: bufio.NewReader(strings.NewReader("\n other \n")), interactive: true}
	for _, want := range []string{"a", "other", "a"} { // the last one at the end of the input
		if got, err := s.ask(t.Context(), "Name", "a"); got != want || err != nil {
			t.Errorf("%q, %v; want %q", got, err, want)
		}
	}
	if !strings.HasPrefix(shown.String(), "Name [a]: ") {
		t.Errorf("it shows %q", shown.String())
	}
	silent, end := io.Pipe()
	defer end.Close()
	s.answers = bufio.NewReader(silent)
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	if _, err := s.ask(ctx, "Name", "a"); !errors.Is(err, errInterrupted) {
		t.Errorf("interrupted: %v", err)
	}
	s.interactive = false
	if got, err := s.ask(t.Context(), "Name", "a"); got != "a" || err != nil {
		t.Errorf("without a terminal: %q, %v", got, err)
	}
}

// TestWitnessAddress: a new certificate is for the address that the hosts use, which the witness may not know.
func TestWitnessAddress(t *testing.T) {
	var shown bytes.Buffer
	code := setup.Code{Role: setup.Witness, Address: "198.51.100.1:7419"}
	s := &setting{to: &shown, witnessAt: "203.0.113.3"}
	s.show(code)
	if want := "./colod-witness setup " + code.String() + " --address 203.0.113.3\n"; !strings.Contains(shown.String(), want) {
		t.Errorf("it shows %q, without %q", shown.String(), want)
	}
}

func TestNeighbours(t *testing.T) {
	cl := &api.Cluster{Node: "a", Nodes: []api.ClusterNode{{Node: registry.Node{Name: "a"}, Up: true}, {Node: registry.Node{Name: "b"}}, {Node: registry.Node{Name: "c"}, Up: true}}}
	if up := neighbours(cl); len(up) != 1 || up[0] != "c" {
		t.Error(up)
	}
}

// TestForget: what somebody else has put into the state directory stays.
func TestForget(t *testing.T) {
	dir := t.TempDir()
	for _, path := range []string{"events/1.jsonl", "pairs", "disks/web1/disk0.qcow2", "web2.img", "arbiter.id"} {
		path = filepath.Join(dir, path)
		must.OK(t, os.MkdirAll(filepath.Dir(path), 0o700))
		if filepath.Ext(path) == "" {
			must.OK(t, os.Mkdir(path, 0o700))
		} else if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	left, err := forget(dir)
	if want := []string{filepath.Join(dir, "disks"), filepath.Join(dir, "web2.img")}; err != nil || !slices.Equal(left, want) {
		t.Errorf("%v, %v is left, want %v", left, err, want)
	}
	if _, err := os.Stat(filepath.Join(dir, "disks/web1/disk0.qcow2")); err != nil {
		t.Error(err)
	}
}
