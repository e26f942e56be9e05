package dialect

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

const (
	head   = fileHeader + "\x00\x00\x00\x0dpc-i440fx-7.2"
	uuid   = uuidPart + "\x08\x00\x08\x00\x00uuid-bytes."
	older  = "\x08\x00\x08\x00\x00"
	newer  = "\x08\x00\x01\x00\x00"
	memory = "\x01\x00\x00\x00\x02\x03ram" + older // a VM may hold any bytes

	shut, ready, reply = "\x00\x01\x00\x04\x00\x00\x00\x00", "\x00\x00\x00\x00", "\x00\x00\x00\x02"
)

// translate passes a stream in pieces of one size.
func translate(t testing.TB, tr *Translator, stream []byte, size int) (out []byte) {
	for piece := range slices.Chunk(stream, size) {
		was := slices.Clone(piece)
		got := tr.Forward(piece)
		if len(got) != len(piece) || !bytes.Equal(piece, was) {
			t.Fatalf("%q was kept back or overwritten: %q", was, got)
		}
		out = append(out, got...)
	}
	return out
}

func TestTranslation(t *testing.T) {
	for name, c := range map[string]struct{ stream, want, back string }{
		"older primary":      {head + older + memory, head + newer + memory, ready + reply},
		"with validate-uuid": {head + uuid + older + memory, head + uuid + newer + memory, ready + reply},
		"newer primary":      {stream: head + newer + memory},
		"ordinary migration": {stream: head + memory},
		"unknown subsection": {stream: head + "\x05\x12configuration/what" + older},
		"no stream of QEMU":  {stream: "state of 1\n" + older},
		"endless name":       {stream: fileHeader + "\xff\xff\xff\xff" + older},
	} {
		if c.want == "" {
			c.want, c.back = c.stream, shut+ready+reply+shut
		}
		for size := 1; size <= len(c.stream); size++ {
			var tr Translator
			if got := translate(t, &tr, []byte(c.stream), size); string(got) != c.want || !tr.Done() {
				t.Fatalf("%s, in pieces of %d: %q, done %v", name, size, got, tr.Done())
			}
			var from io.Reader = strings.NewReader(shut + ready + reply + shut)
			if size%2 == 0 {
				from = iotest.OneByteReader(from)
			}
			if got, err := io.ReadAll(tr.Back(iotest.DataErrReader(from))); err != nil || string(got) != c.back {
				t.Fatalf("%s: the primary reads %q, %v", name, got, err)
			}
		}
	}
}

// FuzzTranslator: at most the command changes, however the stream is cut, and the head is bounded.
func FuzzTranslator(f *testing.F) {
	f.Add([]byte(head+uuid+older+memory), uint8(3))
	f.Add([]byte(head+newer+shut), uint8(0))
	f.Fuzz(func(t *testing.T, stream []byte, size uint8) {
		var whole, cut Translator
		want, got := whole.Forward(stream), translate(t, &cut, stream, int(size)+1)
		if !bytes.Equal(got, want) || len(stream) >= longestHead && !cut.Done() {
			t.Fatalf("in pieces %q, whole %q, done %v", got, want, cut.Done())
		}
		for i := range got {
			if got[i] != stream[i] && !bytes.HasSuffix(stream[:i+1], []byte(enableCOLO)) {
				t.Fatalf("byte %d has changed", i)
			}
		}
		if back, err := io.ReadAll(cut.Back(bytes.NewReader(stream))); err != nil || len(back) > len(stream) {
			t.Fatalf("back channel: %q, %v", back, err)
		}
	})
}
