package sparse

import (
	"bytes"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"colod/internal/test/must"
)

func file(t testing.TB, name string) *os.File {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), name))
	must.OK(t, err)
	t.Cleanup(func() { f.Close() })
	return f
}

// TestHoles: a file arrives as it was, and what was a hole is neither sent nor written.
func TestHoles(t *testing.T) {
	for _, places := range [][]int64{nil, {0}, {1 << 20, 6 << 20}, {8<<20 - 5}} {
		from, to := file(t, "from"), file(t, "to")
		must.OK(t, from.Truncate(8<<20))
		for _, at := range places {
			if _, err := from.WriteAt([]byte("data!"), at); err != nil {
				t.Fatal(err)
			}
		}
		var line bytes.Buffer
		var told int64
		must.OK(t, Send(&line, from, func(n int64) { told = n }))
		if line.Len() > 1<<20 || int(told) > line.Len() {
			t.Errorf("%v: %d bytes sent, %d told", places, line.Len(), told)
		}
		must.OK(t, Receive(&line, to, 8<<20))
		a, err1 := os.ReadFile(from.Name())
		b, err2 := os.ReadFile(to.Name())
		if err1 != nil || err2 != nil || !bytes.Equal(a, b) {
			t.Errorf("%v: another file arrived; %v, %v", places, err1, err2)
		}
		var st syscall.Stat_t
		if err := syscall.Stat(to.Name(), &st); err != nil || st.Blocks*512 > 1<<20 {
			t.Errorf("%v: it takes %d bytes; %v", places, st.Blocks*512, err)
		}
	}
}

func FuzzReceive(f *testing.F) {
	from := file(f, "from")
	if _, err := from.WriteAt([]byte("data"), 8192); err != nil {
		f.Fatal(err)
	}
	var line bytes.Buffer
	must.OK(f, Send(&line, from, nil))
	f.Add(line.Bytes())
	f.Add(bytes.Repeat([]byte{0xff}, 32))
	f.Fuzz(func(t *testing.T, b []byte) {
		to := file(t, "to")
		_ = Receive(bytes.NewReader(b), to, 64<<10)
		if st, err := to.Stat(); err != nil || st.Size() > 64<<10 {
			t.Errorf("%d bytes were written; %v", st.Size(), err)
		}
	})
}
