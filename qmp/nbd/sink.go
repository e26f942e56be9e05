package nbd

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
)

// This file is a minimal NBD server. QEMU writes to it before it first changes a block of a disk,
// and so colod learns of that change in time for its activity log (qmp/disk/activity.go).

const (
	optAbort       = 2
	repUnsupported = repFailed | 1

	cmdWrite      = 1
	cmdDisconnect = 2

	exportHasFlags  = 1 << 0
	exportTakesZero = 1 << 6

	errnoIO      = 5
	errnoInvalid = 22

	// maxRequests are handled at the same time. QEMU sends no more than 16.
	maxRequests = 64
)

// Sink is an export that drops the data written to it, and only reports where it was written.
type Sink struct {
	Size int64
	// Written is called for each write, concurrently. The client gets its reply when Written
	// returns.
	Written func(Range) error
}

// ServeSink serves one client until it disconnects. open returns the export of a name, or false.
func ServeSink(conn io.ReadWriter, open func(name string) (Sink, bool)) error {
	in := bufio.NewReaderSize(conn, 256<<10)
	sink, err := negotiate(in, conn, open)
	if err == nil {
		err = sink.serve(in, conn)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// negotiate is the server's side of the fixed newstyle handshake. It supports only NBD_OPT_GO.
func negotiate(in io.Reader, out io.Writer, open func(string) (Sink, bool)) (Sink, error) {
	be := binary.BigEndian
	hello := be.AppendUint16(be.AppendUint64(be.AppendUint64(nil, magicServer), magicOption), flagFixed|flagNoZeros)
	if _, err := out.Write(hello); err != nil {
		return Sink{}, err
	}
	var head [16]byte
	if _, err := io.ReadFull(in, head[:4]); err != nil {
		return Sink{}, err
	}
	for {
		if _, err := io.ReadFull(in, head[:]); err != nil {
			return Sink{}, err
		}
		option, length := be.Uint32(head[8:]), be.Uint32(head[12:])
		if be.Uint64(head[:]) != magicOption || length > maxText {
			return Sink{}, fmt.Errorf("invalid option header %x", head)
		}
		data := make([]byte, length)
		if _, err := io.ReadFull(in, data); err != nil {
			return Sink{}, err
		}
		reply := func(b []byte, kind uint32, data []byte) []byte {
			b = be.AppendUint32(be.AppendUint32(be.AppendUint64(b, magicAnswer), option), kind)
			return append(be.AppendUint32(b, uint32(len(data))), data...)
		}
		if option == optAbort {
			return Sink{}, io.EOF
		}
		if option != optGo {
			if _, err := out.Write(reply(nil, repUnsupported, nil)); err != nil {
				return Sink{}, err
			}
			continue
		}
		if length < 4 || be.Uint32(data) > length-4 {
			return Sink{}, errors.New("invalid export name")
		}
		name := string(data[4:][:be.Uint32(data)])
		sink, ok := open(name)
		if !ok {
			return Sink{}, fmt.Errorf("there is no export %q", name)
		}
		info := be.AppendUint16(be.AppendUint64(be.AppendUint16(nil, infoExport), uint64(sink.Size)), exportHasFlags|exportTakesZero)
		_, err := out.Write(reply(reply(nil, repInfo, info), repACK, nil))
		return sink, err
	}
}

func (s Sink) serve(in *bufio.Reader, out io.Writer) error {
	be := binary.BigEndian
	var handlers sync.WaitGroup
	defer handlers.Wait()
	var sending sync.Mutex
	slots := make(chan struct{}, maxRequests)
	for {
		var head [28]byte
		if _, err := io.ReadFull(in, head[:]); err != nil {
			return err
		}
		command, r := be.Uint16(head[6:]), Range{Off: int64(be.Uint64(head[16:])), Len: int64(be.Uint32(head[24:]))}
		switch {
		case be.Uint32(head[:]) != magicRequest:
			return fmt.Errorf("invalid request header %x", head)
		case command == cmdDisconnect:
			return nil
		case command == cmdWrite:
			if _, err := in.Discard(int(r.Len)); err != nil {
				return err
			}
		}
		slots <- struct{}{}
		handlers.Go(func() {
			defer func() { <-slots }()
			var errno uint32
			if command != cmdWrite && command != cmdZero || r.Off < 0 || r.Len == 0 || r.Off > s.Size-r.Len {
				errno = errnoInvalid
			} else if s.Written(r) != nil {
				errno = errnoIO
			}
			be.PutUint32(head[:], magicSimple) // the cookie stays where it is
			be.PutUint32(head[4:], errno)
			sending.Lock()
			defer sending.Unlock()
			_, _ = out.Write(head[:16]) // the next read fails too
		})
	}
}
