package cli

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/internal/test/need"
)

// TestSetupRefuses what cannot work before it looks at the host.
func TestSetupRefuses(t *testing.T) {
	need.Root(t)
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

// TestSetupHelp: the help keeps the text that a host of e72ed8ef looks for over ssh. Without
// the text, that host would pass the code as an argument, which every user can read.
func TestSetupHelp(t *testing.T) {
	const codeOnStdin = "- in place of CODE"
	if !strings.Contains((&cli{}).setupCommand().Long, codeOnStdin) {
		t.Errorf("the help lacks %q, by which other hosts know that this program reads the code", codeOnStdin)
	}
}

// TestOneWayToAddHost: neither the help nor the list of hosts shows a way beside colod host add.
func TestOneWayToAddHost(t *testing.T) {
	var shown bytes.Buffer
	for _, args := range [][]string{{"setup", "--help"}, {"host", "add", "--help"}} {
		if code := execute(t.Context(), "", args, &shown, &shown); code != 0 {
			t.Fatalf("%v: exit code %d, %s", args, code, &shown)
		}
	}
	printHosts(&shown, &api.Cluster{Node: "a", Nodes: []api.ClusterNode{{Name: "a", Spare: true}}})
	for _, other := range []string{"spare", "--add ", "setup --ssh NAME", "setup --ssh b\n"} {
		if strings.Contains(shown.String(), other) {
			t.Errorf("%q is shown:\n%s", other, &shown)
		}
	}
}
