package notify

import (
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/stored"
	"colod/internal/util/statefile"
)

func TestStoredState(t *testing.T) {
	f := stored.Copy(t, "a/notify")
	n := &Notifier{opt: Options{StateDir: f.StateDir}}
	var k kept
	must.OK(t, statefile.Read(n.file(), fileKind, &k))
	f.CheckWhole(t, k)
}
