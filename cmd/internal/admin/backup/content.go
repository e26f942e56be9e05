package backup

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"net"
	"os/exec"
	"strings"
	"sync"

	"colod/internal/sys/netconn"
	"colod/internal/sys/sandbox"
	"colod/qmp"
)

// This file reads what a VM would see in an image, and computes the checksum of that content.

// blockSize is part of the definition of the checksum.
const blockSize = 64 << 10

// blockCutter cuts the content of a disk into blocks, and passes on those that are not all zeros.
type blockCutter struct {
	size  int64
	each  func(off int64, block []byte) error
	block [blockSize]byte
	start int64 // of block
	next  int64 // end of what was written
}

// digester computes the checksum of a disk: SHA-256 over the offset and the content of each block
// that is not all zeros, and at last the disk's size. It does not depend on how the disk is stored,
// and empty parts cost no time.
type digester struct {
	blockCutter
	hash hash.Hash
}

var zeros [blockSize]byte

// newDigester also gives the blocks to each.
func newDigester(size int64, each func(off int64, block []byte) error) *digester {
	d := &digester{hash: sha256.New()}
	d.size, d.each = size, func(off int64, block []byte) error {
		d.hash.Write(binary.BigEndian.AppendUint64(nil, uint64(off)))
		d.hash.Write(block)
		return each(off, block)
	}
	return d
}

// fill reads n bytes that the disk has at off. The parts must come in ascending order.
func (d *blockCutter) fill(r io.Reader, off, n int64) error {
	if off < d.next || n > d.size-off {
		return fmt.Errorf("%d bytes at %d are out of order, or beyond the disk's end", n, off)
	}
	for d.next = off + n; off < d.next; {
		if start := off &^ (blockSize - 1); start != d.start {
			if err := d.flush(); err != nil {
				return err
			}
			d.start = start
		}
		got, err := io.ReadFull(r, d.block[off-d.start:min(blockSize, d.next-d.start)])
		if err != nil {
			return err
		}
		off += int64(got)
	}
	return nil
}

func (d *blockCutter) flush() error {
	if d.block == zeros {
		return nil
	}
	defer clear(d.block[:])
	return d.each(d.start, d.block[:min(blockSize, d.size-d.start)])
}

func (d *digester) sum() (string, error) {
	err := d.flush()
	d.hash.Write(binary.BigEndian.AppendUint64(nil, uint64(d.size)))
	return hex.EncodeToString(d.hash.Sum(nil)), err
}

// readContent gives each block of an image that is not all zeros to each, and returns the checksum.
func readContent(ctx context.Context, name string, files []string, size int64, each func(off int64, block []byte) error) (string, error) {
	d := newDigester(size, each)
	if err := readBlocks(ctx, name, files, &d.blockCutter); err != nil {
		return "", err
	}
	return d.sum()
}

// readBlocks gives the content of an image to d. qemu-img reads the image, confined to files, and
// copies it in order to an NBD server here.
func readBlocks(ctx context.Context, name string, files []string, d *blockCutter) error {
	var one sync.Mutex
	var refused error
	sock, stop, err := netconn.ServePrivate("colod-backup-", func(conn net.Conn) {
		one.Lock()
		defer one.Unlock()
		if err := serveSink(conn, d); refused == nil && !isHangup(err) {
			refused = err
		}
	})
	if err != nil {
		return err
	}
	_, err = imageTool(ctx, sandbox.Spec{Read: files}, "convert", "-n", "--target-is-zero", "-O", "raw", name, "nbd+unix:///?socket="+sock)
	stop()
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case refused != nil:
		return refused
	case err != nil:
		return err
	}
	return d.flush()
}

// isHangup reports whether qemu-img has closed the connection. Its exit status tells why.
func isHangup(err error) bool { return err == io.EOF || err == io.ErrUnexpectedEOF } //nolint:errorlint // not those of others

// serveSink is an NBD server that can only be written to. See doc/proto.md of the NBD project.
func serveSink(conn io.ReadWriter, d *blockCutter) error {
	const (
		optionExportName, optionReply, unsupported = 1, 0x3e889045565a9, 1<<31 + 1
		commandWrite, commandDisconnect            = 1, 2
		simpleReply                                = 0x67446698
	)
	be, r := binary.BigEndian, bufio.NewReader(conn)
	var head [28]byte
	if _, err := io.WriteString(conn, "NBDMAGICIHAVEOPT\x00\x01"); err != nil { // fixed newstyle
		return err
	}
	if _, err := r.Discard(4); err != nil {
		return err
	}
	for {
		if _, err := io.ReadFull(r, head[:16]); err != nil {
			return err
		}
		if _, err := io.CopyN(io.Discard, r, int64(be.Uint32(head[12:]))); err != nil {
			return err
		}
		if be.Uint32(head[8:]) == optionExportName {
			break
		}
		reply := append(be.AppendUint64(nil, optionReply), head[8:12]...)
		if _, err := conn.Write(be.AppendUint32(be.AppendUint32(reply, unsupported), 0)); err != nil {
			return err
		}
	}
	if _, err := conn.Write(append(be.AppendUint16(be.AppendUint64(nil, uint64(d.size)), 1), zeros[:124]...)); err != nil {
		return err
	}
	for {
		if _, err := io.ReadFull(r, head[:]); err != nil {
			return err
		}
		switch command := be.Uint16(head[6:]); command {
		case commandDisconnect:
			return nil
		case commandWrite:
			if err := d.fill(r, int64(be.Uint64(head[16:])), int64(be.Uint32(head[24:]))); err != nil {
				return err
			}
		default:
			return fmt.Errorf("qemu-img has sent the NBD command %d, which is no write", command)
		}
		be.PutUint64(head[:], simpleReply<<32) // no error; the request's cookie follows
		if _, err := conn.Write(head[:16]); err != nil {
			return err
		}
	}
}

// imageTool runs qemu-img. Its error has the first complaint: there may be one for each block.
func imageTool(ctx context.Context, files sandbox.Spec, args ...string) ([]byte, error) {
	cmd, err := qmp.ImageTool(ctx, files, args...)
	if errors.Is(err, exec.ErrNotFound) {
		return nil, errors.New("qemu-img is not installed (Debian: apt install --no-remove qemu-utils)")
	} else if err != nil {
		return nil, err
	}
	out, err := cmd.Output()
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if exit := new(exec.ExitError); errors.As(err, &exit) {
		first, _, _ := bytes.Cut(bytes.TrimSpace(exit.Stderr), []byte("\n"))
		return nil, &toolError{exit.ExitCode(), strings.TrimPrefix(string(first), "qemu-img: ")}
	}
	return out, err
}

type toolError struct {
	status int
	text   string
}

func (e *toolError) Error() string {
	if _, cause, named := strings.Cut(e.text, "}': "); named { // leave out the name in JSON
		return cause
	}
	if e.text == "" {
		return fmt.Sprintf("qemu-img has ended with status %d", e.status)
	}
	return e.text
}
