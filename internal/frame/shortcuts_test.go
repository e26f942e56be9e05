package frame

import (
	"bytes"
	"encoding/hex"
	"testing"
)

// TestShortcuts: the quick ways to a segment's envelope and flow give what the general ways give,
// for each value of each byte of the headers.
func TestShortcuts(t *testing.T) {
	const head = "00000000000000000000" + "525400000001" + "525400000002" + "0800" + "4500003800014000400600" + "00c000020ac0000201"
	for _, tcp := range []string{
		"00509c40000003e800001388" + "801801f400000000" + "0101080a0000000100000002" + "68656c6c",
		"00509c40000003e800001388" + "501001f400000000" + "0101080a0000000100000002" + "68656c6c",
	} {
		original, err := hex.DecodeString(head + tcp)
		var first, p Parsed
		if Parse(original, &first); err != nil || first.Kind != KindTCP || first.ComputeEnvelope(original, 0).IsUnusual() {
			t.Fatalf("the sample is no usual segment: %v, %+v", err, first)
		}
		key := first.Key(true)
		for at := range original {
			for value := range 256 {
				buf := bytes.Clone(original)
				buf[at] = byte(value)
				Parse(buf, &p)
				if got, want := p.ComputeEnvelope(buf, 7), p.computeAnyEnvelope(buf, 7); got != want {
					t.Fatalf("%x: the envelope is %x, want %x", buf, got, want)
				}
				if got, want := p.IsOutputOf(&key), p.Key(true) == key; got != want {
					t.Fatalf("%x: IsOutputOf is %t", buf, got)
				}
			}
		}
	}
}
