package datapath

import (
	"slices"
	"testing"
)

func TestFollow(t *testing.T) {
	for _, c := range []struct {
		name   string
		places []int // of the way; a stamp every 10 us
		want   []float64
	}{
		{"one request", []int{0, 1, 2, 3, 4, 5}, []float64{10, 10, 10, 10, 10}},
		{"a notification before it", []int{0, 1, 1, 2, 3, 4, 5}, []float64{20, 10, 10, 10, 10}},
		{"a record of B before its guest answers", []int{0, 1, 2, 4, 3, 4, 5}, []float64{10, 10, 20, 10, 10}},
		{"one that is cut off, then a whole one", []int{3, 4, 5, 0, 1, 0, 1, 2, 3, 4, 5, 1}, []float64{10, 10, 10, 10, 10}},
		{"without the other node", []int{0, 5, 0, 5}, nil},
	} {
		var all []stamp
		for i, at := range c.places {
			all = append(all, stamp{way[at].place, int64(i) * 10e3})
		}
		if got := follow(all); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}
