package qemutest

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"colod/internal/test/must"
)

// This file lets a test produce an early write: a disk write that colod has confirmed to QEMU, and
// that the other host has not answered yet (qmp/disk/early.go). The stream under test is a
// disk.Stream, and the numbers here are those of the NBD protocol.

// SlowLink plays both QEMUs of a primary's disk stream. The other host answers a write only when
// the test says so.
type SlowLink struct {
	there   net.Conn
	cookies chan uint64 // of the writes that the other host has read
}

const slowWriteSize = 1 << 20

// slowGreeting is all that the server says in a handshake.
var slowGreeting = pack([]byte("NBDMAGICIHAVEOPT"), uint16(3), uint64(0x3e889045565a9), uint32(7), uint32(1), uint32(0))

func pack(values ...any) (b []byte) {
	for _, v := range values {
		b, _ = binary.Append(b, binary.BigEndian, v)
	}
	return b
}

// NewSlowLink returns a link for one connection.
func NewSlowLink() *SlowLink { return &SlowLink{cookies: make(chan uint64, 3)} }

// Dial connects the stream to the other host.
func (l *SlowLink) Dial(context.Context) (net.Conn, error) {
	here, there := net.Pipe()
	go func() {
		l.there = there
		_, _ = there.Write(slowGreeting)
		_, _ = io.ReadFull(there, make([]byte, 4)) // the client's flags
		l.cookies <- 0
		for request := make([]byte, 28+slowWriteSize); ; l.cookies <- binary.BigEndian.Uint64(request[8:]) {
			if _, err := io.ReadFull(there, request); err != nil {
				return
			}
		}
	}()
	return here, nil
}

// WriteEarly connects to the stream's socket, and returns when the stream has confirmed a write.
// answer has the other host answer that write.
func (l *SlowLink) WriteEarly(t testing.TB, sock string) (answer func()) {
	qemu, err := net.Dial("unix", sock)
	must.OK(t, err)
	t.Cleanup(func() { qemu.Close() })
	must.OK(t, qemu.SetDeadline(time.Now().Add(time.Minute)))
	_, err = io.ReadFull(qemu, make([]byte, len(slowGreeting)))
	must.OK(t, err)
	write := func(n uint64) []byte {
		return pack(uint32(0x25609513), uint32(1), n, n*slowWriteSize, uint32(slowWriteSize), make([]byte, slowWriteSize))
	}
	// Each part arrives before the next is sent, because a write with a split header is not early.
	var cookie uint64
	for _, b := range [][]byte{pack(uint32(3)), write(1), write(2)} {
		_, err = qemu.Write(b)
		must.OK(t, err)
		select {
		case cookie = <-l.cookies:
		case <-time.After(time.Minute):
			t.Fatal("the stream passes nothing on")
		}
	}
	_, err = io.ReadFull(qemu, make([]byte, 16)) // the confirmation of the second write
	must.OK(t, err)
	return func() { _, _ = l.there.Write(pack(uint32(0x67446698), uint32(0), cookie)) }
}
