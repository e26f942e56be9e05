package zeros

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

const pages = 64

// record is a page in the stream. All its bytes are fill.
type record struct {
	block string
	page  int
	fill  byte
	whole bool
	named bool
}

// opening is how QEMU begins a first copy for COLO.
func opening() []byte {
	b := []byte(fileHeader + "\x07\x00\x00\x00\x0dpc-i440fx-7.2\x08\x00\x08\x00\x00\x01\x00\x00\x00\x02" + ramSection)
	b = binary.BigEndian.AppendUint64(b, 2*pages*pageSize|flagSizes)
	b = binary.BigEndian.AppendUint64(append(b, "\x06pc.ram"...), pages*pageSize)
	b = binary.BigEndian.AppendUint64(append(b, "\x06pc.rom"...), pages*pageSize)
	return append(binary.BigEndian.AppendUint64(b, flagEnd), "\x7e\x00\x00\x00\x02"...)
}

// appendProxmox appends Proxmox VE's section with this content.
func appendProxmox(b, content []byte) []byte {
	b = binary.BigEndian.AppendUint64(append(b, "\x01\x00\x00\x00\x04"+proxmoxSection...), uint64(len(content)))
	return append(append(b, content...), "\x7e\x00\x00\x00\x04"...)
}

// appendExtra appends one of the things that QEMU may send between two sections of memory.
func appendExtra(t *rapid.T, b []byte) []byte {
	lookalike := appendSection(nil, sectionPart, record{block: "pc.ram", named: true}, record{page: 1})
	return append(b, rapid.SampledFrom([][]byte{
		nil, appendProxmox(nil, nil), appendProxmox(nil, lookalike), appendProxmox(nil, make([]byte, 10000)),
		[]byte("\x08\x00\x01\x00\x00"),                 // open the return path
		[]byte("\x08\x00\x02\x00\x04\x00\x00\x00\x01"), // ping
		[]byte("\x08\x00\x0b\x00\x00"),                 // the switchover starts
	}).Draw(t, "extra")...)
}

func appendSection(b []byte, kind byte, records ...record) []byte {
	b = append(b, kind, 0, 0, 0, 2)
	for _, r := range records {
		head, body := uint64(r.page)*pageSize|flagZero, []byte{r.fill}
		if r.whole {
			head, body = uint64(r.page)*pageSize|flagPage, bytes.Repeat(body, pageSize)
		}
		if r.named {
			b = append(append(binary.BigEndian.AppendUint64(b, head), byte(len(r.block))), r.block...)
		} else {
			b = binary.BigEndian.AppendUint64(b, head|flagContinue)
		}
		b = append(b, body...)
	}
	return append(binary.BigEndian.AppendUint64(b, flagEnd), "\x7e\x00\x00\x00\x02"...)
}

func filterInPieces(f *Filter, stream []byte, pieces ...int) (out []byte) {
	for i := 0; len(stream) > 0; i++ {
		n := min(len(stream), pieces[i%len(pieces)])
		out, stream = f.Append(out, stream[:n]), stream[n:]
	}
	return out
}

// TestOnlyNeedlessZerosAreDropped compares the filter with a model that knows the records: a page
// of zeros goes only if the secondary never had anything else there, and nothing goes after the
// first copy.
func TestOnlyNeedlessZerosAreDropped(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		touched := rapid.Uint64().Draw(t, "touched") & rapid.Uint64().Draw(t, "and")
		f := New("pc.ram", []uint64{touched})
		stream, want, block, dropped := opening(), opening(), "", uint64(0)
		for i, kind := range []byte{sectionPart, sectionPart, sectionEnd, sectionEnd} {
			var all, kept []record
			for range rapid.IntRange(0, 30).Draw(t, "records") {
				r := record{
					block: rapid.SampledFrom([]string{"pc.ram", "pc.ram", "pc.ram", "pc.rom"}).Draw(t, "block"),
					page:  rapid.IntRange(0, pages-1).Draw(t, "page"),
					fill:  rapid.SampledFrom([]byte{0, 0, 0, flagZero | flagContinue}).Draw(t, "fill"),
					whole: rapid.IntRange(0, 3).Draw(t, "whole") == 0,
				}
				r.named, block = r.block != block, r.block
				if all = append(all, r); r.block == "pc.ram" && (r.whole || r.fill != 0) {
					touched |= 1 << r.page
				}
				if i < 3 && r.block == "pc.ram" && !r.named && touched&(1<<r.page) == 0 {
					dropped += pageSize
				} else {
					kept = append(kept, r)
				}
			}
			extra := appendExtra(t, nil)
			stream, want = appendSection(append(stream, extra...), kind, all...), appendSection(append(want, extra...), kind, kept...)
		}
		got := filterInPieces(f, stream, rapid.SliceOfN(rapid.IntRange(1, 5000), 1, 5).Draw(t, "pieces")...)
		if !bytes.Equal(got, want) || f.Dropped() != dropped || !f.Done() || f.Unknown() != "" {
			t.Fatalf("%d bytes of %d remain, want %d; %d dropped, want %d; done: %v %s", len(got), len(stream), len(want), f.Dropped(), dropped, f.Done(), f.Unknown())
		}
	})
}

// TestUnknownStreamsPassUnchanged: other versions and settings of QEMU lose the gain, and nothing
// else. The filter names what it does not know.
func TestUnknownStreamsPassUnchanged(t *testing.T) {
	zeros := appendSection(nil, sectionPart, record{block: "pc.ram", named: true}, record{page: 1}, record{page: 2})
	replace := func(old, now string) []byte { return bytes.Replace(opening(), []byte(old), []byte(now), 1) }
	for name, begin := range map[string][]byte{
		"header":                    replace("QEVM\x00\x00\x00\x03", "QEVM\x00\x00\x00\x04"),
		`"ram" in version 5`:        replace("\x00\x00\x00\x04\x00", "\x00\x00\x00\x05\x00"),
		"a section of kind 5":       replace("7.2", "7.2\x05\x12configuration/uuid"),
		"the command 7":             replace("\x08\x00\x08", "\x08\x00\x07"),
		"list of memory blocks":     replace("\x06pc.rom", "\x00\x00\x00\x00\x00\x20\x00\x00\x06pc.rom"),
		`"dirty-bitmap" in version`: append(opening(), "\x01\x00\x00\x00\x03\x0cdirty-bitmap\x00\x00\x00\x00\x00\x00\x00\x01"...),
		`"virtio-mem" in version`:   append(opening(), "\x04\x00\x00\x00\x03\x0avirtio-mem\x00\x00\x00\x00\x00\x00\x00\x01"...),
		`"pbs-state" in version 2`:  append(opening(), "\x01\x00\x00\x00\x04\x09pbs-state\x00\x00\x00\x00\x00\x00\x00\x02"...),
		"the unknown section 4":     append(appendProxmox(opening(), nil), "\x02\x00\x00\x00\x04"...),
		"the flags 0x40":            append(opening(), "\x02\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x40"...),
	} {
		for _, piece := range []int{1, 7, 1000} {
			f, stream := New("pc.ram", make([]uint64, 1)), append(begin, zeros...)
			if got := filterInPieces(f, stream, piece); !bytes.Equal(got, stream) || !f.Done() || !strings.Contains(f.Unknown(), name) {
				t.Errorf("%s, in pieces of %d: %d of %d bytes remain; done: %v at %s", name, piece, len(got), len(stream), f.Done(), f.Unknown())
			}
		}
	}
}

// FuzzFilter: the result does not depend on the pieces, and only whole records of zeros are
// missing.
func FuzzFilter(f *testing.F) {
	f.Add(appendSection(opening(), sectionPart, record{block: "pc.ram", named: true}, record{page: 1}), uint8(3))
	f.Add(appendSection(appendProxmox(opening(), []byte("state")), sectionEnd, record{block: "pc.ram", named: true}, record{page: 1}), uint8(0))
	f.Fuzz(func(t *testing.T, stream []byte, piece uint8) {
		a, b := New("pc.ram", make([]uint64, 1)), New("pc.ram", make([]uint64, 1))
		whole, cut := a.Append(nil, stream), filterInPieces(b, stream, int(piece)+1)
		if !bytes.Equal(whole, cut) || len(whole)+len(a.partial)+9*int(a.dropped) != len(stream) {
			t.Errorf("of %d bytes, %d remain at once and %d in pieces; %d records were dropped", len(stream), len(whole), len(cut), a.dropped)
		}
	})
}
