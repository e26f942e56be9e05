package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/internal/test/must"
)

// TestOutcomeNamesTheHost: an operation reports where the VM runs, whichever host was asked.
func TestOutcomeNamesTheHost(t *testing.T) {
	for _, c := range []struct {
		line string
		st   api.PairStatus
		want string
	}{
		{"migrate", api.PairStatus{State: "fenced", Speaker: "b"}, "web1 now runs on host b, not protected yet"},
		{"migrate", api.PairStatus{State: "solo", Speaker: "b"}, "web1 now runs on host b, not protected yet"},
		{"failover", api.PairStatus{State: "standby", Speaker: "b"}, "web1 now runs on host b, not protected yet"},
		{"migrate --to c", api.PairStatus{State: "protected", Speaker: "a", Standby: "c"}, "web1 now runs on host a, protected by host c"},
		{"start", api.PairStatus{State: "syncing", Speaker: "a", Standby: "b"}, "web1 now runs on host a, not protected yet"},
		{"checkpoint", api.PairStatus{State: "checkpointing", Speaker: "a", Standby: "b"}, "web1 runs on host a, protected by host b"},
		{"checkpoint", api.PairStatus{State: "standby", Speaker: "a", Standby: "b"}, "web1 runs on host a, protected by host b"},
		{"reset", api.PairStatus{State: "solo", Speaker: "a"}, "web1 runs on host a, not protected"},
		{"pause", api.PairStatus{State: "protected", Speaker: "a", Standby: "b"}, "web1 is paused on host a, protected by host b"},
		{"migrate", api.PairStatus{State: "fenced", Speaker: "b", Paused: true}, "web1 now runs on host b, not protected yet"},
		{"shutdown", api.PairStatus{State: "stopped", Reason: "it did not shut down in time"}, "web1 is stopped: it did not shut down in time"},
		{"release", api.PairStatus{State: "stopped", Reason: "released on a"}, "web1: released on a"},
		{"failover", api.PairStatus{State: "idle", Speaker: "a", Reason: "waiting"}, "web1 is idle: waiting"},
		{"checkpoint", api.PairStatus{State: "protected", Speaker: "a", Problem: "the loop hangs"}, "web1: the loop hangs"},
	} {
		c.st.Pair = "web1"
		socket := serveAnswer(t, c.st)
		if code, out, errs := runLine(t, socket, c.line+" web1"); code != exitOK || out != c.want+"\n" {
			t.Errorf("%s: exit status %d, %q, %q; want %q", c.line, code, out, errs, c.want)
		}
		var got api.PairStatus
		_, out, _ := runLine(t, socket, c.line+" web1 --json")
		if err := json.Unmarshal([]byte(out), &got); err != nil || got.State != c.st.State || got.Reason != c.st.Reason {
			t.Errorf("%s --json: %v, %s", c.line, err, out)
		}
	}
}

// TestDeleteNamesTheImages: the paths come only from the configuration of the host that answered.
func TestDeleteNamesTheImages(t *testing.T) {
	socket := serveAnswer(t, api.PairStatus{
		Pair: "guest1", Node: "a", State: "stopped", Peers: []api.Peer{{Node: "b"}}, Reason: "deleted by an operator: ended by an operator",
	})
	const disks = "    disks: [{path: /images/one.qcow2, size: 1G}, {path: /images/two.qcow2, size: 1G}]\n"
	const unknown = "guest1 is deleted. If it has disk images, they stay on hosts a and b: see disks in its entry in colod.yaml.\n"
	for text, want := range map[string]string{
		rightConfig + disks: "guest1 is deleted. Its disk images stay on hosts a and b. On host a they are:\n  /images/one.qcow2\n  /images/two.qcow2\n",
		rightConfig:         "guest1 is deleted. It has no disk images.\n",
		strings.Replace(rightConfig, "guest1", "other", 1) + disks:                                                             unknown,
		strings.NewReplacer("node: a", "node: b", "listen: 198.51.100.1", "listen: 198.51.100.2").Replace(rightConfig) + disks: unknown,
		"not a configuration": unknown,
	} {
		file := filepath.Join(t.TempDir(), "colod.yaml")
		must.OK(t, os.WriteFile(file, []byte(text), 0o600))
		code, out, errs := runLine(t, socket, "delete guest1 --keep-entry --yes --config "+file)
		if code != exitOK || !strings.HasPrefix(out, want) || strings.Contains(out, "operator") || !strings.Contains(errs, "colod delete guest1 removes") {
			t.Errorf("exit status %d, %q, %q; want %q", code, out, errs, want)
		}
	}
}

// TestOutcomesOfRealHosts: the sentences hold for what daemons really answer.
func TestOutcomesOfRealHosts(t *testing.T) {
	s := newConsoleSite(t)
	for _, c := range []struct{ host, line, want string }{
		{"a", "checkpoint g", "g runs on host a, protected by host b\n"},
		{"a", "migrate g", "g now runs on host b, "},
		{"b", "delete g --keep-entry --yes --config " + filepath.Join(t.TempDir(), "none"), "g is deleted. If it has disk images, they stay on hosts a and b"},
	} {
		if code, out, errs := runLine(t, s.socket[c.host], c.line); code != exitOK || !strings.HasPrefix(out, c.want) {
			t.Fatalf("%s: exit status %d, %q, %q; want %q", c.line, code, out, errs, c.want)
		}
	}
}
