// Package nbd reads and writes what a QEMU on this host exports, as a client of the NBD protocol.
//
// It knows what QEMU's server speaks (fixed newstyle handshake, structured replies). Only zeros are
// written with several requests under way; to read more at the same time, open more connections.
package nbd

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"syscall"
)

// Numbers of the protocol (doc/proto.md of the NBD project).
const (
	magicServer  = 0x4e42444d41474943 // NBDMAGIC
	magicOption  = 0x49484156454f5054 // IHAVEOPT
	magicAnswer  = 0x0003e889045565a9 // reply to an option
	magicRequest = 0x25609513
	magicSimple  = 0x67446698
	magicChunk   = 0x668e33ef

	flagFixed   = 1 << 0
	flagNoZeros = 1 << 1

	optGo         = 7
	optStructured = 8
	optContext    = 10

	repACK    = 1
	repInfo   = 3
	repMeta   = 4
	repFailed = 1 << 31

	infoExport = 0

	cmdRead   = 0
	cmdFlush  = 3
	cmdTrim   = 4
	cmdZero   = 6
	cmdStatus = 7

	stateZero  = 1 << 1 // of base:allocation: it reads as zeros
	stateDirty = 1 << 0 // of a dirty bitmap

	chunkDone   = 1 << 0
	chunkNone   = 0
	chunkData   = 1
	chunkHole   = 2
	chunkStatus = 5
	chunkFailed = 1 << 15
)

// maxStatus is the most bytes for which one request asks where the data are, because the server
// looks that up between its other work.
const maxStatus = 1 << 30

// maxExtents bounds how many extents are taken at a time; QEMU sends an eighth of that.
const maxExtents = 1 << 20

// mostZeros writes of zeros are under way at a time: QEMU works on 16, and the others fit into the
// socket.
const mostZeros = 64

// maxText bounds what is read of a message that is not data.
const maxText = 64 << 10

// Error is a request that the server has refused or could not carry out; the connection stays
// usable.
type Error struct {
	Errno syscall.Errno
	Text  string // the server's words; may be empty
}

func (e *Error) Error() string {
	if e.Text != "" {
		return e.Text
	}
	return e.Errno.Error()
}

func (e *Error) Unwrap() error { return e.Errno }

// Client is a connection to one export. Its methods must not be called at the same time, except for
// Close.
type Client struct {
	conn   net.Conn
	size   int64
	handle uint64
	first  uint64 // the first handle of the requests under way, which go up to handle
	zones  bool   // the server tells where data are
	bitmap string // the dirty bitmap that Data reports in place of the allocation; "" for none
	head   [32]byte
}

// Dial opens an export of the server on the unix socket sock. To end a request that hangs, close
// the client.
func Dial(ctx context.Context, sock, export string) (*Client, error) {
	return dial(ctx, sock, export, "")
}

// DialBitmap opens an export whose Data tells where one of its dirty bitmaps is set.
func DialBitmap(ctx context.Context, sock, export, bitmap string) (*Client, error) {
	c, err := dial(ctx, sock, export, bitmap)
	if err == nil && !c.zones {
		c.Close()
		return nil, fmt.Errorf("open export %s: it has no bitmap %s", export, bitmap)
	}
	return c, err
}

func dial(ctx context.Context, sock, export, bitmap string) (*Client, error) {
	var c *Client
	if _, err := Connect(ctx, sock, func(conn net.Conn, _ bool) error {
		c = &Client{conn: conn, bitmap: bitmap}
		return c.shake(export)
	}); err != nil {
		return nil, fmt.Errorf("open export %s: %w", export, err)
	}
	return c, nil
}

// Size is the size of the export, in bytes.
func (c *Client) Size() int64 { return c.size }

// Close ends the connection, and a request under way with an error.
func (c *Client) Close() error { return c.conn.Close() }

func (c *Client) read(n int) ([]byte, error) {
	b := c.head[:n]
	_, err := io.ReadFull(c.conn, b)
	return b, err
}

// shake is the handshake.
func (c *Client) shake(export string) error {
	b, err := c.read(18)
	if err != nil {
		return err
	}
	flags := binary.BigEndian.Uint16(b[16:])
	if binary.BigEndian.Uint64(b) != magicServer || binary.BigEndian.Uint64(b[8:]) != magicOption || flags&flagFixed == 0 {
		return errors.New("this is no NBD server of today")
	}
	if _, err := c.conn.Write(binary.BigEndian.AppendUint32(nil, uint32(flags&(flagFixed|flagNoZeros)))); err != nil {
		return err
	}
	if err := c.option(optStructured, nil, nil); err != nil {
		return err
	}
	name := binary.BigEndian.AppendUint32(nil, uint32(len(export)))
	name = append(name, export...)
	zones := "base:allocation"
	if c.bitmap != "" {
		zones = "qemu:dirty-bitmap:" + c.bitmap
	}
	ask := binary.BigEndian.AppendUint32(append(slices.Clone(name), 0, 0, 0, 1), uint32(len(zones)))
	err = c.option(optContext, append(ask, zones...), func(kind uint32, _ []byte) { c.zones = c.zones || kind == repMeta })
	if err != nil && !errors.Is(err, errRefused) {
		return err
	}
	known := false
	name = append(name, 0, 0) // no requests for further information
	err = c.option(optGo, name, func(_ uint32, info []byte) {
		if len(info) >= 12 && binary.BigEndian.Uint16(info) == infoExport {
			c.size, known = int64(binary.BigEndian.Uint64(info[2:])), true
		}
	})
	if err == nil && (!known || c.size < 0) {
		err = errors.New("the server does not report its size")
	}
	return err
}

var errRefused = errors.New("the server refuses it")

// option sends a handshake option, and waits until the server grants it.
func (c *Client) option(opt uint32, data []byte, info func(kind uint32, text []byte)) error {
	b := binary.BigEndian.AppendUint64(nil, magicOption)
	b = binary.BigEndian.AppendUint32(b, opt)
	b = binary.BigEndian.AppendUint32(b, uint32(len(data)))
	if _, err := c.conn.Write(append(b, data...)); err != nil {
		return err
	}
	for {
		h, err := c.read(20)
		if err != nil {
			return err
		}
		if binary.BigEndian.Uint64(h) != magicAnswer || binary.BigEndian.Uint32(h[8:]) != opt {
			return errors.New("the answer to an option is none")
		}
		kind := binary.BigEndian.Uint32(h[12:])
		text, err := c.text(binary.BigEndian.Uint32(h[16:]))
		switch {
		case err != nil:
			return err
		case kind&repFailed != 0:
			return fmt.Errorf("option %d (%#x): %w: %s", opt, kind, errRefused, text)
		case kind == repACK:
			return nil
		case info != nil:
			info(kind, text)
		}
	}
}

func (c *Client) text(n uint32) ([]byte, error) {
	if n > maxText {
		return nil, fmt.Errorf("a message of %d bytes", n)
	}
	b := make([]byte, n)
	_, err := io.ReadFull(c.conn, b)
	return b, err
}

func (c *Client) request(command uint16, off int64, n int) error {
	c.first = c.handle + 1
	_, err := c.conn.Write(c.appendRequest(c.head[:0], command, off, n))
	return err
}

func (c *Client) appendRequest(b []byte, command uint16, off int64, n int) []byte {
	c.handle++
	b = binary.BigEndian.AppendUint32(b, magicRequest)
	b = binary.BigEndian.AppendUint16(b, 0)
	b = binary.BigEndian.AppendUint16(b, command)
	b = binary.BigEndian.AppendUint64(b, c.handle)
	b = binary.BigEndian.AppendUint64(b, uint64(off))
	return binary.BigEndian.AppendUint32(b, uint32(n))
}

// Read fills p with what is at off. Every server accepts up to 32 MiB. Read reports whether all of
// it is a hole: p is left as it was then, and reads as zeros. After an [*Error] what p holds is not
// known.
func (c *Client) Read(p []byte, off int64) (hole bool, err error) {
	if err := c.request(cmdRead, off, len(p)); err != nil {
		return false, err
	}
	var refused error
	for got := 0; ; {
		kind, done, n, err := c.chunk()
		if err != nil {
			return false, err
		}
		switch {
		case kind == chunkNone && n == 0:
		case kind == chunkData && n >= 8, kind == chunkHole && n == 12:
			h, err := c.read(8)
			if err != nil {
				return false, err
			}
			at, length := int64(binary.BigEndian.Uint64(h))-off, int64(n)-8
			if kind == chunkHole {
				if h, err = c.read(4); err != nil {
					return false, err
				}
				length = int64(binary.BigEndian.Uint32(h))
			}
			if at < 0 || length > int64(len(p)) || at > int64(len(p))-length {
				return false, errors.New("the server answers what was not asked")
			}
			if got += int(length); kind == chunkHole {
				if length == int64(len(p)) {
					hole = true
					break
				}
				clear(p[at : at+length])
			} else if _, err := io.ReadFull(c.conn, p[at:at+length]); err != nil {
				return false, err
			}
		case kind&chunkFailed != 0:
			if refused, err = c.failure(n); err != nil {
				return false, err
			}
		default:
			return false, fmt.Errorf("unexpected answer %#x of %d bytes", kind, n)
		}
		if done {
			if refused == nil && got != len(p) {
				return false, fmt.Errorf("the server answers %d of %d bytes", got, len(p))
			}
			return hole && refused == nil, refused
		}
	}
}

// Range is a part of an export.
type Range struct{ Off, Len int64 }

// Zero writes zeros to all ranges, each at most 2 GiB long.
func (c *Client) Zero(all ...Range) error {
	var refused error
	for len(all) > 0 {
		now := all[:min(len(all), mostZeros)]
		all = all[len(now):]
		b := make([]byte, 0, 28*mostZeros)
		c.first = c.handle + 1
		for _, r := range now {
			b = c.appendRequest(b, cmdZero, r.Off, int(r.Len))
		}
		if _, err := c.conn.Write(b); err != nil {
			return err
		}
		for range now {
			no, err := c.done()
			if err != nil {
				return err
			}
			refused = cmp.Or(refused, no)
		}
	}
	return refused
}

// Trim discards a range, which is shorter than 2 GiB.
func (c *Client) Trim(r Range) error {
	if err := c.request(cmdTrim, r.Off, int(r.Len)); err != nil {
		return err
	}
	refused, err := c.done()
	return cmp.Or(err, refused)
}

// Flush returns when all that was written to the export, by whomever, is on the server's disk.
func (c *Client) Flush() error {
	if err := c.request(cmdFlush, 0, 0); err != nil {
		return err
	}
	refused, err := c.done()
	return cmp.Or(err, refused)
}

// done reads the answer to a request that has no content.
func (c *Client) done() (refused, err error) {
	for {
		kind, done, n, err := c.chunk()
		if no, ok := errors.AsType[*Error](err); ok {
			return no, nil
		} else if err != nil {
			return nil, err
		}
		if kind&chunkFailed != 0 {
			if refused, err = c.failure(n); err != nil {
				return nil, err
			}
		} else if kind != chunkNone || n != 0 {
			return nil, fmt.Errorf("unexpected answer %#x of %d bytes", kind, n)
		}
		if done {
			return refused, nil
		}
	}
}

// Data calls do for each part of the export that may hold anything but zeros, in their order. The
// server looks that up without reading them. If the server cannot tell, do gets the whole export.
func (c *Client) Data(do func(Range)) error {
	if !c.zones {
		do(Range{0, c.size})
		return nil
	}
	for off := int64(0); off < c.size; {
		n, err := c.data(off, min(maxStatus, c.size-off), do)
		if err != nil {
			return err
		}
		off += n
	}
	return nil
}

// data asks for n bytes, and returns for how many the server has answered.
func (c *Client) data(off, n int64, do func(Range)) (got int64, err error) {
	if err := c.request(cmdStatus, off, int(n)); err != nil {
		return 0, err
	}
	var refused error
	for {
		kind, done, length, err := c.chunk()
		switch {
		case err != nil:
			return 0, err
		case kind&chunkFailed != 0:
			if refused, err = c.failure(length); err != nil {
				return 0, err
			}
		case kind == chunkStatus && length >= 12 && length%8 == 4 && length/8 <= maxExtents:
			if _, err := c.read(4); err != nil { // skips the ID of the only context
				return 0, err
			}
			for range length / 8 {
				h, err := c.read(8)
				if err != nil {
					return 0, err
				}
				part := int64(binary.BigEndian.Uint32(h))
				state := binary.BigEndian.Uint32(h[4:])
				if c.bitmap == "" && state&stateZero == 0 || c.bitmap != "" && state&stateDirty != 0 {
					if got < n {
						do(Range{off + got, min(part, n-got)})
					}
				}
				got += part
			}
		case kind != chunkNone || length != 0:
			return 0, fmt.Errorf("unexpected answer %#x of %d bytes", kind, length)
		}
		if done {
			if refused == nil && got <= 0 {
				refused = errors.New("the server does not report where its data is")
			}
			return min(got, n), refused
		}
	}
}

// chunk reads the head of an answer's next part. A simple answer, which has no parts, counts as a
// part without content.
func (c *Client) chunk() (kind uint16, done bool, n uint32, err error) {
	h, err := c.read(16)
	if err != nil {
		return 0, false, 0, err
	}
	switch binary.BigEndian.Uint32(h) {
	case magicSimple:
		if !c.asked(binary.BigEndian.Uint64(h[8:])) {
			return 0, false, 0, errors.New("an answer to another request")
		}
		if errno := binary.BigEndian.Uint32(h[4:]); errno != 0 {
			return 0, false, 0, &Error{Errno: syscall.Errno(errno)}
		}
		return chunkNone, true, 0, nil
	case magicChunk:
		flags, handle := binary.BigEndian.Uint16(h[4:]), binary.BigEndian.Uint64(h[8:])
		kind = binary.BigEndian.Uint16(h[6:])
		if h, err = c.read(4); err != nil {
			return 0, false, 0, err
		}
		if !c.asked(handle) {
			return 0, false, 0, errors.New("an answer to another request")
		}
		return kind, flags&chunkDone != 0, binary.BigEndian.Uint32(h), nil
	}
	return 0, false, 0, errors.New("this is no answer")
}

// asked reports whether an answer is to a request under way. Of several, any may come first.
func (c *Client) asked(handle uint64) bool { return c.first <= handle && handle <= c.handle }

// failure reads the content of an answer that reports an error.
func (c *Client) failure(n uint32) (refused, err error) {
	b, err := c.text(n)
	if err != nil {
		return nil, err
	}
	if len(b) < 6 {
		return nil, fmt.Errorf("an error in %d bytes", len(b))
	}
	text := b[6:]
	text = text[:min(len(text), int(binary.BigEndian.Uint16(b[4:])))]
	return &Error{Errno: syscall.Errno(binary.BigEndian.Uint32(b)), Text: string(text)}, nil
}
