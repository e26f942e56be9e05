package transfer

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"

	"colod/deploy/lab/workload/pattern"
)

func TestCheckFindsEachDamage(t *testing.T) {
	fill := func(b []byte, at int64) { pattern.Fill(b, 7, uint64(at)) }
	whole := make([]byte, 100_000)
	fill(whole, 0)
	for name, stream := range map[string][]byte{
		"whole":    whole,
		"changed":  slices.Concat(whole[:99_999], []byte{^whole[99_999]}),
		"lost":     slices.Concat(whole[:50_000], whole[51_448:]),
		"repeated": slices.Concat(whole[:51_448], whole[50_000:]),
	} {
		err := new(Transfer).checkStream(bytes.NewReader(stream), func() bool { return false }, fill)
		if errors.Is(err, io.EOF) != (name == "whole") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
