package qmp

import (
	"slices"
	"testing"
)

func TestFindCaches(t *testing.T) {
	const size, vm, end = 2 << 30, 0x7f00_0000_0000, 0x7e00_0000_0000
	ram := &RAM{at: vm, size: size}
	cache := []mapping{{start: end - size, end: end, anonymous: true}}
	for _, c := range []struct {
		name string
		m    mapping
		want []mapping
	}{
		{"alone", cache[0], cache},
		{"merged with a bitmap", mapping{start: end - size - 17*pageSize, end: end, anonymous: true}, cache},
		{"merged with the checkpoint's buffer", mapping{start: end - size - 4<<20 - pageSize, end: end, anonymous: true}, cache},
		{"merged with a thread's stack", mapping{start: end - size - 8<<20, end: end, anonymous: true}, cache},
		{"the guest's memory", mapping{start: vm, end: vm + size, anonymous: true}, nil},
		{"a file or translated code", mapping{start: end - size, end: end}, nil},
		{"too small", mapping{start: end - size + pageSize, end: end, anonymous: true}, nil},
	} {
		if got := ram.findCaches([]mapping{c.m}); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
