package disk

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"colod/qmp/disk/diskflow"
)

const (
	nbdFlush       = 3
	nbdLongRequest = 0x21e41c71
)

// TestOnlyRepeatedFlushesAreAnswered plays a client and a server that answers in any order, and in
// pieces. The oracle has the writes that the server has not made durable.
func TestOnlyRepeatedFlushesAreAnswered(t *testing.T) {
	answered := 0
	for seed := range uint64(2000) {
		random, isLong := rand.New(rand.NewPCG(seed, 1)), seed%2 == 0
		request := func(command uint16, cookie uint64, data []byte) []byte {
			if isLong {
				return be(uint32(nbdLongRequest), uint16(0), command, cookie, uint64(0), uint64(len(data)), data)
			}
			return be(uint32(nbdRequest), uint16(0), command, cookie, uint64(0), uint32(len(data)), data)
		}
		reply := func(cookie uint64, code syscall.Errno) []byte {
			switch {
			case !isLong:
				return be(uint32(nbdSimple), uint32(code), cookie)
			case code != 0:
				return be(uint32(nbdExtended), uint16(nbdDone), uint16(nbdErrorBit|1), cookie, uint64(0), uint64(6), uint32(code), uint16(0))
			}
			return be(uint32(nbdExtended), uint16(nbdDone), uint16(0), cookie, uint64(0), uint64(0))
		}
		o := newOwed(func() uint64 { return 1 })
		o.sent(be(uint32(3)))
		o.received(conversation())

		type open struct {
			cookie uint64
			covers map[uint64]bool // of a flush: the writes that were complete when it came
		}
		var waiting []open
		var rest []byte                      // of the reply under way
		volatile := map[uint64]bool{0: true} // writes, and whether they are complete; 0 is what came before
		hasFailed := false
		for cookie := uint64(1); cookie < 40; cookie++ {
			switch step := random.IntN(10); {
			case step == 0:
				// Its data look like a flush, and come by themselves.
				data := request(nbdFlush, cookie, nil)
				whole := request(nbdWrite, cookie, data)
				if o.sent(whole[:len(whole)-len(data)]); o.answerFlush(data) != nil {
					t.Fatalf("seed %d: the data of a write are answered", seed)
				}
				o.sent(data)
				waiting, volatile[cookie] = append(waiting, open{cookie: cookie}), false
			case step < 4:
				flush := request(nbdFlush, cookie, nil)
				if got := o.answerFlush(flush); got != nil {
					if answered++; len(volatile) > 0 || len(rest) > 0 || hasFailed || !bytes.Equal(got, reply(cookie, 0)) {
						t.Fatalf("seed %d: answered with %x; not durable: %v, reply under way: %x, failed: %v", seed, got, volatile, rest, hasFailed)
					}
					continue
				}
				o.sent(flush)
				waiting = append(waiting, open{cookie, maps.Clone(volatile)})
			case len(rest) > 0:
				o.received(rest)
				rest = nil
			case len(waiting) > 0:
				i, code := random.IntN(len(waiting)), syscall.Errno(0)
				if random.IntN(30) == 0 {
					code, hasFailed = syscall.EIO, true
				}
				if waiting[i].covers == nil {
					volatile[waiting[i].cookie] = true
				}
				maps.DeleteFunc(volatile, func(write uint64, _ bool) bool { return code == 0 && waiting[i].covers[write] })
				whole := reply(waiting[i].cookie, code)
				cut := min(random.IntN(3*len(whole)), len(whole))
				o.received(whole[:cut])
				rest, waiting = whole[cut:], slices.Delete(waiting, i, i+1)
			}
		}
	}
	if answered < 1000 {
		t.Errorf("only %d flushes were answered", answered)
	}
}

// TestRealIdleDisksCostNoRoundTrip counts the bytes of requests, of which a flush has 28 or 32.
func TestRealIdleDisksCostNoRoundTrip(t *testing.T) {
	a, b := newHost(t, "a", Raw, QCOW2), newHost(t, "b", Raw, QCOW2)
	a.layout.Bus, b.layout.Bus = SCSI, SCSI // with virtio, each write would be flushed
	a.makeImages()
	a.launch(false)
	x := protect(t, a, b)
	count := func(do func()) uint64 {
		before := x.streamP.Stats().Out
		do()
		return x.streamP.Stats().Out - before
	}
	for range 3 {
		if sent := count(func() { a.write(0, 7, "0", "4k"); x.checkpoint() }); sent != 4096+2*28 && sent != 4096+2*32 {
			t.Errorf("a write and a checkpoint send %d bytes, which is not the write and one flush", sent)
		}
		if sent := count(x.checkpoint); sent != 0 {
			t.Errorf("with idle disks, a checkpoint sends %d bytes", sent)
		}
	}
	x.cut()
	a.end()
	b.end()
}

// TestOnlyWritesAndFlushesCount: a backup's questions for holes are no work for the VM.
func TestOnlyWritesAndFlushesCount(t *testing.T) {
	const nbdStatus = 7
	o := newOwed(func() uint64 { return 1 })
	o.sent(be(uint32(3)))
	o.received(conversation())
	for cookie, command := range []uint16{nbdStatus, nbdFlush, nbdStatus, nbdWrite} {
		o.sent(be(uint32(nbdRequest), uint16(0), command, uint64(cookie), uint64(0), uint32(0)))
		o.received(be(uint32(nbdSimple), uint32(0), uint64(cookie)))
	}
	var b diskflow.Backlog
	if o.addTo(&b); b.Answers != 2 || b.Oldest != 0 {
		t.Errorf("%+v, want two answers and no open request", b)
	}
}
