package disk

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"colod/internal/test/must"
	"colod/qmp/nbd"
)

// rowsOf are the parts that a set of blocks makes.
func rowsOf(set map[int64]bool, size int64) (all []nbd.Range) {
	for i := int64(0); i*blockSize < size; i++ {
		if set[i] {
			all = join(all, nbd.Range{Off: i * blockSize, Len: min(blockSize, size-i*blockSize)})
		}
	}
	return all
}

func draw(t *rapid.T, name string, n int64) map[int64]bool {
	set := map[int64]bool{}
	for _, i := range rapid.SliceOf(rapid.Int64Range(0, n-1)).Draw(t, name) {
		set[i] = true
	}
	return set
}

// TestDivide: parts are divided as sets of blocks are.
func TestDivide(all *testing.T) {
	rapid.Check(all, func(t *rapid.T) {
		n := rapid.Int64Range(1, 40).Draw(t, "blocks")
		size := n*blockSize - rapid.SampledFrom([]int64{0, 512}).Draw(t, "less")
		a, b := draw(t, "all", n), draw(t, "some", n)
		both, only := map[int64]bool{}, map[int64]bool{}
		for i := range a {
			both[i], only[i] = b[i], !b[i]
		}
		in, out := divide(rowsOf(a, size), rowsOf(b, size))
		if !slices.Equal(in, rowsOf(both, size)) || !slices.Equal(out, rowsOf(only, size)) {
			t.Fatalf("in %v, out %v", in, out)
		}
	})
}

// TestInOrder: all that is to be compared comes once and in its order, and data only a little at a
// time.
func TestInOrder(all *testing.T) {
	rapid.Check(all, func(t *rapid.T) {
		size := rapid.Int64Range(1, 3*chunkSize/512).Draw(t, "sectors") * 512
		n := (size + blockSize - 1) / blockSize
		m := &memoryImage{size: size, blocks: map[int64][]byte{}}
		for i := range draw(t, "data", n) {
			m.blocks[i] = zeros[:min(blockSize, size-i*blockSize)]
		}
		from, err := m.open()
		must.OK(t, err)
		defer from.close()
		want := rowsOf(draw(t, "parts", n), size)
		var got []nbd.Range
		next := from.inOrder(want)
		for r, ok := next(); ok; r, ok = next() {
			if r.Off%blockSize != 0 || r.Len < 1 || r.Len > chunkSize || from.holds(r) && r.Len > quietRead {
				t.Fatalf("%v", r)
			}
			got = join(got, r)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%v, want %v", got, want)
		}
	})
}
