package notify

import (
	"testing"

	"colod/coordinator/internal/test/stored"
	"colod/coordinator/statefile"
	"colod/internal/test/must"
)

func TestStoredState(t *testing.T) {
	f := stored.Copy(t, "a/notify")
	n := &Notifier{opt: Options{StateDir: f.StateDir}}
	var k kept
	must.OK(t, statefile.Read(n.file(), fileKind, &k))
	f.CheckWhole(t, k)
}
