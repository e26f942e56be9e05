package supervise

import (
	"slices"
	"testing"
)

func TestPartKind(t *testing.T) {
	for part, want := range map[string]string{
		"pair/g/vm": "vm", "pair/g/loop": "loop", "pair/g/proxy": "proxy", "pair/g/guest": "guest", "pair/g/output": "output",
		"pair/g/setup": "setup", "pair/g/pace": "pace",
		"node/b": "node", "node/b/path/1": "path", "arbiter": "arbiter", "heartbeats": "heartbeats",
	} {
		if got := classifyPart(part); got != want || !slices.Contains(partKinds, got) {
			t.Errorf("%s is of kind %s, want %s", part, got, want)
		}
	}
}
