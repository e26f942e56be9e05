package stories

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
)

// As much of the NBD protocol as colod and the stand-in speak with each other.
const (
	nbdOption, nbdAnswer, nbdRequest, nbdSimple, nbdChunk = 0x49484156454f5054, 0x3e889045565a9, 0x25609513, 0x67446698, 0x668e33ef

	optGo, optContext                                    = 7, 10
	cmdRead, cmdWrite, cmdDisconnect, cmdZero, cmdStatus = 0, 1, 2, 6, 7
)

// pack encodes values of fixed size, and byte slices.
func pack(values ...any) (b []byte) {
	for _, v := range values {
		b, _ = binary.Append(b, binary.BigEndian, v) // all types are valid
	}
	return b
}

func unpack(r io.Reader, v any) error { return binary.Read(r, binary.BigEndian, v) }

type request struct {
	Magic          uint32
	Flags, Command uint16
	Cookie, Offset uint64
	Length         uint32
}

// export is what the server offers.
type export interface {
	size() int64
	read(block int64) []byte
	write(block int64, data []byte) // nil is zeros
	isDirty(block int64) bool
}

// serveNBD serves one client, whose requests are for whole blocks. find returns nil for an unknown
// name.
func serveNBD(conn net.Conn, find func(name string) export) {
	defer conn.Close()
	conn.Write(pack([]byte("NBDMAGIC"), uint64(nbdOption), uint16(3)))
	var e export
	var forBitmap bool
	for err := unpack(conn, new(uint32)); e == nil; {
		var head struct {
			Magic          uint64
			Option, Length uint32
		}
		if err != nil || unpack(conn, &head) != nil {
			return
		}
		data := make([]byte, head.Length)
		if unpack(conn, data) != nil {
			return
		}
		answer := func(kind uint32, data []byte) []byte {
			return pack(uint64(nbdAnswer), head.Option, kind, uint32(len(data)), data)
		}
		var info []byte
		switch head.Option {
		case optContext:
			forBitmap, info = strings.Contains(string(data), "dirty-bitmap"), answer(4, pack(uint32(1)))
		case optGo:
			if e = find(string(data[4:][:binary.BigEndian.Uint32(data)])); e == nil {
				return
			}
			info = answer(3, pack(uint16(0), e.size(), uint16(1)))
		}
		_, err = conn.Write(append(info, answer(1, nil)...))
	}
	for r := (request{}); unpack(conn, &r) == nil && r.Command != cmdDisconnect; {
		var payload []byte
		for block := int64(r.Offset / blockSize); block*blockSize < int64(r.Offset)+int64(r.Length); block++ {
			switch r.Command {
			case cmdRead:
				payload = append(payload, e.read(block)...)
			case cmdZero:
				e.write(block, nil)
			case cmdWrite:
				data := make([]byte, blockSize)
				if _, err := io.ReadFull(conn, data); err != nil {
					return
				}
				e.write(block, data)
			case cmdStatus:
				state := uint32(0)
				if forBitmap && e.isDirty(block) {
					state = 1
				} else if !forBitmap && isZero(e.read(block)) {
					state = 3
				}
				payload = append(payload, pack(uint32(blockSize), state)...)
			}
		}
		reply := pack(uint32(nbdSimple), uint32(0), r.Cookie)
		switch r.Command {
		case cmdRead:
			reply = pack(uint32(nbdChunk), uint16(1), uint16(1), r.Cookie, uint32(8+len(payload)), r.Offset)
		case cmdStatus:
			reply = pack(uint32(nbdChunk), uint16(1), uint16(5), r.Cookie, uint32(4+len(payload)), uint32(1))
		}
		(&net.Buffers{reply, payload}).WriteTo(conn) // after an error, the next read fails too
	}
}

var zeroBlock [blockSize]byte

func isZero(data []byte) bool { return string(data) == string(zeroBlock[:len(data)]) }

// remote is QEMU's NBD client, which only writes.
type remote struct{ net.Conn }

func dialRemote(socket, name string) (*remote, error) {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return nil, err
	}
	if err = unpack(conn, make([]byte, 18)); err == nil {
		conn.Write(pack(uint32(3), uint64(nbdOption), uint32(optGo), uint32(len(name)+6), uint32(len(name)), []byte(name), uint16(0)))
		err = unpack(conn, make([]byte, 20+12+20)) // the size, and the acknowledgement
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return &remote{conn}, nil
}

func (r *remote) write(block int64, data []byte) error {
	head := request{Magic: nbdRequest, Command: cmdWrite, Cookie: 1, Offset: uint64(block * blockSize), Length: blockSize}
	if isZero(data) {
		head.Command, data = cmdZero, nil
	}
	r.Write(slices.Concat(pack(head), data))
	return unpack(r, make([]byte, 16))
}

func (r *remote) disconnect() {
	r.Write(pack(request{Magic: nbdRequest, Command: cmdDisconnect}))
	r.Close()
}

// accept serves each connection of a listener on a goroutine of its own, until the listener is
// closed.
func accept(l net.Listener, serve func(net.Conn)) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		go serve(conn)
	}
}
