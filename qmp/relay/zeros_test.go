package relay

import (
	"bytes"
	"encoding/binary"
	"testing"

	"colod/qmp/relay/differ"
)

// TestZerosAreCounted: in each way in which a checkpoint passes through the primary's relay.
func TestZerosAreCounted(t *testing.T) {
	const pages = 3000
	key, m := &differ.DigestKey{1}, &memory{pages: make([][pageSize]byte, 1024)}
	for name, primary := range map[string]Options{
		"as it is":    {},
		"whole pages": {Pages: 16, manners: []manner{whole}},
		"differences": {Pages: 16, manners: []manner{coded}},
		"rounds":      {Pages: 16, manners: []manner{coded}, Key: key, Memory: twinMemory{memory: m}},
	} {
		m.begun = false
		x := newChainOf(t, true, primary, Options{Key: key, CopyMemory: twinMemory{memory: m}})
		x.carry(t, m.state())
		x.say(t, msgReady)
		state := append(word(3), "\x03\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x08\x06pc.ram"...)
		state = append(state, m.pages[0][:]...)
		for page := uint64(1); page < 512; page++ {
			state = append(binary.BigEndian.AppendUint64(state, page*pageSize|0x28), m.pages[page][:]...)
		}
		state = append(state, bytes.Repeat([]byte("\x00\x00\x00\x00\x00\x30\x00\x22\x00"), pages)...)
		state = binary.BigEndian.AppendUint64(state, 0x10)
		for range 2 {
			x.carry(t, word(1)) // the request
			x.say(t, msgReply)
			x.carry(t, state)
			x.say(t, msgReceived)
			x.say(t, msgLoaded)
			if r := <-x.records; r.Zeros != pages {
				t.Errorf("%s: %+v", name, r)
			}
		}
	}
}
