package config

import (
	"strings"
	"testing"
)

const added = `  - name: web1
    nodes:
      - {name: a, address: "198.51.100.1:7420"}
      - {name: b, address: "198.51.100.2:7420"}
    network:
      bridge: br0
      tap: vm1
      mac: "52:54:00:12:34:57"
    vm:
      memory: 1024M
`

// TestAddVM: a VM is added to a file and removed again, and everything else that the user wrote
// there stays as it is.
func TestAddVM(t *testing.T) {
	const one = "name: guest1, nodes: [{name: a, address: \"198.51.100.1:7420\"}], network: {bridge: br0, tap: vm0}, vm: {memory: 256M}"
	shifted := strings.ReplaceAll("\n"+added, "\n  ", "\n")[1:]
	for name, c := range map[string]struct{ before, want string }{
		"as colod setup leaves it": {"node: a\nspare: {bridge: br0}\npairs: []\n", "node: a\nspare: {bridge: br0}\npairs:\n" + added},
		"comments":                 {"# mine\nnode: a # this host\npairs: [] # none yet\n\n# where to\nlisten: \"\"\n", "# mine\nnode: a # this host\npairs: # none yet\n" + added + "\n# where to\nlisten: \"\"\n"},
		"behind another":           {"pairs:\n  # first\n  - {" + one + "}\n    # its end\n\n# who\nnode: a\n", "pairs:\n  # first\n  - {" + one + "}\n    # its end\n" + added + "\n# who\nnode: a\n"},
		"not indented":             {"pairs:\n- {" + one + "}\nnode: a\n", "pairs:\n- {" + one + "}\n" + shifted + "node: a\n"},
		"lines of Windows":         {"node: a\r\npairs: []\r\n", "node: a\r\npairs:\r\n" + strings.ReplaceAll(added, "\n", "\r\n")},
	} {
		got, err := AddPair("colod.yaml", []byte(c.before), added)
		if err != nil || string(got) != c.want {
			t.Errorf("%s: %v\n%s\nwant\n%s", name, err, got, c.want)
			continue
		}
		if got, err = RemovePair("colod.yaml", got, "web1"); err != nil || string(got) != c.before {
			t.Errorf("%s, and out again: %v\n%s", name, err, got)
		}
	}
	first := "node: a\npairs:\n" + added + "\n  # the second\n  - {" + one + "}\n"
	if got, err := RemovePair("colod.yaml", []byte(first), "web1"); err != nil || string(got) != "node: a\npairs:\n\n  # the second\n  - {"+one+"}\n" {
		t.Errorf("the first of two: %v\n%s", err, got)
	}
	for text, want := range map[string]string{
		"node: a\npairs: [{" + one + "}]\n": "change it yourself",
		"{node: a, pairs: []}\n":            "change it yourself",
		"node: [\n":                         "this is not YAML",
	} {
		if _, err := AddPair("colod.yaml", []byte(text), added); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
	if _, err := RemovePair("colod.yaml", []byte("pairs: []\n"), "web1"); err == nil || !strings.Contains(err.Error(), `has no VM "web1"`) {
		t.Error(err)
	}
}
