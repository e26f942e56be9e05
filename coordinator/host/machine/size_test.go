package machine

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"

	"colod/coordinator/config"
	"colod/internal/test/must"
	"colod/internal/util/statefile"
)

// TestNextSize: what a host gives the VM after a series of starts and changes of its configuration.
// Numbers are GiB of memory, and processors alike.
func TestNextSize(t *testing.T) {
	type step struct {
		// own: the configuration was read; started: here; on: it runs on another host; found: it
		// runs here since before this colod
		what string
		n    int
	}
	for _, c := range []struct {
		name  string
		steps []step
		want  int
	}{
		{"nothing is known", []step{{"own", 4}}, 4},
		{"the other node has changed it", []step{{"own", 4}, {"on", 4}, {"on", 8}, {"own", 4}}, 8},
		{"the first guest that is heard of differs", []step{{"own", 4}, {"on", 8}}, 8},
		{"changed here since", []step{{"own", 4}, {"on", 8}, {"own", 6}}, 6},
		{"changed here to what it has", []step{{"own", 4}, {"on", 8}, {"own", 8}}, 8},
		{"changed here, and back", []step{{"own", 4}, {"on", 8}, {"own", 6}, {"own", 4}}, 4},
		{"changed here while it runs on", []step{{"own", 4}, {"on", 4}, {"own", 8}, {"on", 4}, {"own", 8}}, 8},
		{"changed here, then started elsewhere with another size", []step{{"own", 4}, {"on", 4}, {"own", 8}, {"on", 6}}, 6},
		{"changed here while it runs here", []step{{"own", 4}, {"started", 4}, {"own", 8}, {"found", 4}}, 8},
		{"taken over and found again", []step{{"own", 4}, {"on", 8}, {"own", 4}, {"found", 8}}, 8},
		{"found after an upgrade that has changed it", []step{{"own", 8}, {"found", 4}, {"own", 8}}, 8},
		{"started here as remembered", []step{{"own", 4}, {"on", 8}, {"started", 8}, {"own", 4}}, 8},
	} {
		var l Last
		var own Size
		size := func(n int) Size { return Size{Memory: int64(n) << 30, SMP: n} }
		for _, s := range c.steps {
			switch s.what {
			case "own":
				own = size(s.n)
				l = l.Read(own)
			case "started":
				l = Last{Size: size(s.n), Config: own}
			case "on":
				l = l.Follow(size(s.n), own)
			case "found":
				l = l.Found(size(s.n))
			}
		}
		if got := l.Next(own); got != size(c.want) {
			t.Errorf("%s: it gets %+v, want %d", c.name, got, c.want)
		}
	}
	l := Last{}.Follow(Size{8 << 30, 2}, Size{4 << 30, 2}).Read(Size{4 << 30, 3})
	if got, want := l.Next(Size{4 << 30, 3}), (Size{8 << 30, 3}); got != want {
		t.Errorf("with other processors in the configuration it gets %+v, want %+v", got, want)
	}
}

// TestReadLast: a file that was cut short is not believed.
func TestReadLast(t *testing.T) {
	dir := t.TempDir()
	if _, err := ReadLast(dir, "g"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("without a file: %v", err)
	}
	want := Last{Size: Size{8 << 30, 2}, Config: Size{4 << 30, 1}}
	file := filepath.Join(dir, "pairs", "g", LastFile)
	must.OK(t, statefile.Write(file, LastKind, want))
	if got, err := ReadLast(dir, "g"); err != nil || got != want {
		t.Errorf("%+v, %v", got, err)
	}
	for own, want := range map[Size]Size{want.Config: want.Size, {6 << 30, 1}: {6 << 30, 2}} {
		if got := SizeOf(AsStarted(WithSize(&config.Pair{Name: "g"}, own), dir)); got != want {
			t.Errorf("configured as %+v it is started as %+v, want %+v", own, got, want)
		}
	}
	must.OK(t, statefile.Replace(file, []byte(LastKind+"\n{\"size\":")))
	if got, err := ReadLast(dir, "g"); !errors.Is(err, statefile.ErrUnusable) || got != (Last{}) {
		t.Errorf("a torn file: %+v, %v", got, err)
	}
}
