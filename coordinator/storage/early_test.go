package storage

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"path/filepath"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/qmp/disk"
)

// loseWrite gives a session a stream that has confirmed a write which never arrives.
func loseWrite(t *testing.T, s *Session) {
	pack := func(values ...any) (b []byte) {
		for _, v := range values {
			b, _ = binary.Append(b, binary.BigEndian, v)
		}
		return b
	}
	const size = 1 << 20
	greeting := pack([]byte("NBDMAGICIHAVEOPT"), uint16(3), uint64(0x3e889045565a9), uint32(7), uint32(1), uint32(0))
	write := func(n uint64) []byte {
		return pack(uint32(0x25609513), uint32(1), n, n*size, uint32(size), make([]byte, size))
	}
	sock := filepath.Join(t.TempDir(), "s")
	stream, err := disk.NewPrimaryStream(sock, func(context.Context) (net.Conn, error) {
		here, there := net.Pipe()
		go func() {
			_, _ = there.Write(greeting)
			_, _ = io.Copy(io.Discard, there)
		}()
		return here, nil
	}, nil)
	must.OK(t, err)
	s.Carry(stream)
	stream.ConfirmEarly()
	qemu, err := net.Dial("unix", sock)
	must.OK(t, err)
	t.Cleanup(func() { qemu.Close() })
	must.OK(t, qemu.SetDeadline(time.Now().Add(time.Minute)))
	_, err = io.ReadFull(qemu, make([]byte, len(greeting)))
	must.OK(t, err)
	// Each part is read before the next is sent, because a write with a split header is not early.
	for _, b := range [][]byte{pack(uint32(3)), write(1), write(2)} {
		want := stream.Stats().Out + uint64(len(b))
		_, err = qemu.Write(b)
		must.OK(t, err)
		for stream.Stats().Out < want && stream.Err() == nil {
			time.Sleep(time.Millisecond)
		}
	}
	_, err = io.ReadFull(qemu, make([]byte, 16)) // the confirmation of the second write
	must.OK(t, err)
}

// TestRecordsOutliveEarlyWrites: neither a round nor a new bitmap forgets a write that the other
// host lacks.
func TestRecordsOutliveEarlyWrites(t *testing.T) {
	primary, secondary := newTrailNode(t), newTrailNode(t)
	primary.connect(t, secondary)
	secondary.writeOut = func(context.Context, *Session) error { return nil }
	s := primary.session
	must.OK(t, s.sendRound(t.Context(), 2))
	must.OK(t, primary.renewBitmapsOnce(t.Context(), s, emptyQEMU{}))

	loseWrite(t, s)
	s.Stream().Cut()
	if err := s.sendRound(t.Context(), 3); err == nil || secondary.savedRound() != 2 {
		t.Errorf("the other host has noted round %d: %v", secondary.savedRound(), err)
	}
	if primary.renewBitmapsOnce(t.Context(), s, emptyQEMU{}) == nil {
		t.Error("the bitmaps were renewed")
	}
}
