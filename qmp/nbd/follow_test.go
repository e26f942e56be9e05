package nbd

import (
	"slices"
	"testing"
)

// FuzzFollower: the requests that are found do not depend on the pieces in which the bytes come.
func FuzzFollower(f *testing.F) {
	c := new(Client)
	f.Add(slices.Concat(make([]byte, 4), c.appendRequest(nil, cmdWrite, 512, 3), []byte("abc"), c.appendRequest(nil, cmdFlush, 0, 0)), uint8(5))
	f.Fuzz(func(t *testing.T, sent []byte, piece uint8) {
		find := func(size int) (all []Request) {
			follower := Follower{Asked: func(r Request) { all = append(all, r) }}
			for b := range slices.Chunk(sent, size) {
				follower.Follow(b)
			}
			return all
		}
		if whole, pieces := find(len(sent)+1), find(int(piece)+1); !slices.Equal(whole, pieces) {
			t.Errorf("%v at once, and %v in pieces", whole, pieces)
		}
	})
}
