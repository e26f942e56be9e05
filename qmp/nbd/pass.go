package nbd

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
)

// This file passes the NBD handshake of another program, such as qemu-img, on to QEMU's server. A
// guarded server is a QEMU that may hang when a client connects at the wrong moment. [Connect] then
// closes the connection and makes it again (connect.go).

const (
	optExportName = 1

	// Lengths in the handshake: the server's greeting, the client's flags, the header of a reply to
	// an option, the reply to optExportName, and the zeros after that.
	greetingLen, flagsLen, replyLen, exportLen, paddingLen = 18, 4, 20, 10, 124

	// maxHandshake bounds what is kept of a client's handshake.
	maxHandshake = 1 << 20
)

// ConnectFor is [Connect] for another program's client, whose bytes the caller passes on
// afterwards. If the connection has to be made again, the client does not notice: its handshake is
// repeated for it.
func ConnectFor(ctx context.Context, sock string, client io.ReadWriter) (net.Conn, error) {
	var said bytes.Buffer
	return Connect(ctx, sock, func(server net.Conn, isGuarded bool) error {
		switch {
		case !isGuarded:
			return nil
		case said.Len() > 0:
			return passHandshake(bytes.NewReader(said.Bytes()), io.Discard, server)
		}
		return passHandshake(io.TeeReader(io.LimitReader(client, maxHandshake), &said), client, server)
	})
}

// passHandshake copies a handshake in both directions, and no byte after it.
func passHandshake(fromClient io.Reader, toClient io.Writer, server io.ReadWriter) error {
	be := binary.BigEndian
	if _, err := passPart(toClient, server, greetingLen, false); err != nil {
		return err
	}
	flags, err := passPart(server, fromClient, flagsLen, false)
	if err != nil {
		return err
	}
	for {
		head, err := passPart(server, fromClient, optionLen, true)
		if err != nil {
			return err
		}
		option := be.Uint32(head[8:])
		switch option {
		case optAbort:
			return nil
		case optExportName:
			n := exportLen
			if be.Uint32(flags)&flagNoZeros == 0 {
				n += paddingLen
			}
			_, err := passPart(toClient, server, n, false)
			return err
		}
		var kind uint32
		for kind != repACK && kind&repFailed == 0 {
			if head, err = passPart(toClient, server, replyLen, true); err != nil {
				return err
			}
			kind = be.Uint32(head[12:])
		}
		if option == optGo && kind == repACK {
			return nil
		}
	}
}

// passPart copies n bytes, and returns them. With hasData, their last four give the length of data
// that follow and are copied too.
func passPart(to io.Writer, from io.Reader, n int, hasData bool) ([]byte, error) {
	part := make([]byte, n)
	if _, err := io.ReadFull(from, part); err != nil {
		return nil, err
	}
	if hasData {
		length := binary.BigEndian.Uint32(part[n-4:])
		if length > maxText {
			return nil, fmt.Errorf("a message of %d bytes", length)
		}
		part = append(part, make([]byte, length)...)
		if _, err := io.ReadFull(from, part[n:]); err != nil {
			return nil, err
		}
	}
	_, err := to.Write(part)
	return part[:n], err
}
