package nativespeed

import (
	"encoding/binary"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"colod/qmp/relay/differ"
)

// This file computes how long a checkpoint pauses the modelled VM. The coder is the relay's
// encoder, which sends only what has changed in a page (qmp/relay/differ). A VM runs ahead if it
// resumes before the secondary has loaded the checkpoint. A frame is a page of the VM's memory
// (memory.go).

// Times in ms per MiB. The processor times are from profiles of a protected VM on an AMD EPYC with
// QEMU 7.2, in checkpoints of 24 MiB.
const (
	qemuWrites  = 0.45 // the primary's QEMU finds changed pages, and writes them to a socket
	qemuReads   = 0.47 // the secondary's QEMU reads them into its cache
	qemuFlushes = 0.2  // it copies them from there into the VM, after the transfer
	relayReads  = 0.26 // from QEMU's socket
	tlsSends    = 0.7  // encryption and TCP
	wireAtGbit  = 8.9  // at 1 Gbit/s, with the headers of TCP, IP and Ethernet
)

// zeroPart is the part of QEMU's costs that a page of zeros has.
const zeroPart = 0.4

const (
	// An idle VM has this pause, and this much state of its devices and its kernel.
	idlePause = 4 * time.Millisecond
	idleBytes = 400 << 10
	// bufferBytes is how much state waits for the wire while a VM of 512 MiB or more runs ahead.
	bufferBytes = 256 * mib
	// cachePages is state.differences of a VM with 4 GiB or more.
	cachePages = 256 * pagesPerMiB
)

// state is what a checkpoint carries, besides that of an idle VM.
type state struct {
	pages, zeros int           // the former include the latter
	bytes, coded int           // of QEMU's stream, and of the coder's
	coding       time.Duration // processor time
}

// computePause returns how long a checkpoint pauses a VM that waits for it, and how many bytes
// cross the wire. Each process has a core, so the slowest stage decides. The relay sends whole
// pages where that is faster.
func (s state) computePause(gbit float64) (pause time.Duration, wire int) {
	memory := s.weighMemory()
	transfer := func(wire int, coding time.Duration) float64 {
		sent := float64(wire) / mib
		relay := float64(s.bytes)/mib*relayReads + milliseconds(coding) + sent*tlsSends
		return max(memory*qemuWrites, relay, sent*wireAtGbit/gbit, memory*qemuReads)
	}
	ms, wire := transfer(s.bytes, 0), s.bytes
	if coded := transfer(s.coded, s.coding); s.coded > 0 && coded < ms {
		ms, wire = coded, s.coded
	}
	return idlePause + time.Duration((ms+memory*qemuFlushes)*float64(time.Millisecond)), wire
}

// computeAhead returns for how much of a checkpoint's length the VM can run: from when QEMU has
// written the last page into the buffer. All of the fixed cost counts as paused.
func (s state) computeAhead(length time.Duration) time.Duration {
	writing := time.Duration(s.weighMemory() * qemuWrites * float64(time.Millisecond))
	buffered := min(bufferBytes/float64(s.bytes), 1)
	return min(length-idlePause-writing, time.Duration(buffered*float64(length-idlePause)))
}

// weighMemory returns for how many MiB QEMU works.
func (s state) weighMemory() float64 {
	return (float64(s.pages-s.zeros) + zeroPart*float64(s.zeros)) / pagesPerMiB
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// QEMU's migration stream, as far as the coder reads it (migration/ram.c there).
const (
	streamStart   = "\x01\x00\x00\x00\x02\x03ram\x00\x00\x00\x00\x00\x00\x00\x04" // names the section of memory
	sectionHead   = "\x03\x00\x00\x00\x02"
	blockName     = "\x06pc.ram"
	flagZero      = 0x02
	flagPage      = 0x08
	flagEnd       = 0x10
	flagSameBlock = 0x20
	// pieceSize is about what the relay reads from QEMU at once.
	pieceSize = 256 << 10
)

// stream writes checkpoints as QEMU does, and passes them through the relay's coder.
type stream struct {
	coder        *differ.Encoder // nil: whole pages only
	piece, coded []byte
}

func newStream() *stream {
	s := &stream{coder: differ.NewEncoder(cachePages)}
	s.coder.Encode(nil, []byte(streamStart))
	return s
}

// write makes a checkpoint of the frames with these numbers.
func (s *stream) write(m *memory, numbers []int) state {
	runtime.LockOSThread() // for the thread's clock
	defer runtime.UnlockOSThread()
	st := state{pages: len(numbers)}
	s.piece = append(s.piece[:0], sectionHead...)
	for i, n := range numbers {
		head, body := uint64(n)*pageSize|flagPage, m.frames[n].data[:]
		if *m.frames[n].data == zeroPage {
			head, body = uint64(n)*pageSize|flagZero, body[:1]
			st.zeros++
		}
		if i == 0 {
			s.piece = append(binary.BigEndian.AppendUint64(s.piece, head), blockName...)
		} else {
			s.piece = binary.BigEndian.AppendUint64(s.piece, head|flagSameBlock)
		}
		if s.piece = append(s.piece, body...); len(s.piece) >= pieceSize {
			s.flush(&st)
		}
	}
	s.piece = binary.BigEndian.AppendUint64(s.piece, flagEnd)
	s.flush(&st)
	return st
}

func (s *stream) flush(st *state) {
	if s.coder != nil {
		began := readThreadClock()
		s.coded = s.coder.Encode(s.coded[:0], s.piece)
		st.coded, st.coding = st.coded+len(s.coded), st.coding+readThreadClock()-began
	}
	st.bytes, s.piece = st.bytes+len(s.piece), s.piece[:0]
}

func readThreadClock() time.Duration {
	var ts unix.Timespec
	unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &ts) // cannot fail with this clock
	return time.Duration(ts.Nano())
}
