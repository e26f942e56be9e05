package machine

import (
	"testing"

	"colod/internal/test/stored"
)

func TestStoredSize(t *testing.T) {
	f := stored.Copy(t, "a/pairs/guest/size")
	last, err := ReadLast(f.StateDir, "guest")
	if f.CheckWhole(t, last); err != nil || last.Size.Memory != 256<<20 || last.Size.SMP != 1 {
		t.Errorf("%+v, %v", last, err)
	}
}
