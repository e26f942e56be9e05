package pcap

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
)

// packing is a way to compress files: its first bytes, and what reads it. If there is no reader,
// tool is the command with which the user must unpack the file.
type packing struct {
	magic  string
	reader func(io.Reader) (io.Reader, error)
	tool   string
}

var packings = []packing{
	{magic: "\x1f\x8b", reader: func(r io.Reader) (io.Reader, error) { return gzip.NewReader(r) }},
	// Without concurrency the decoder starts no goroutines, and needs no closing.
	{magic: "\x28\xb5\x2f\xfd", reader: func(r io.Reader) (io.Reader, error) { return zstd.NewReader(r, zstd.WithDecoderConcurrency(1)) }},
	{magic: "BZh", reader: func(r io.Reader) (io.Reader, error) { return bzip2.NewReader(r), nil }},
	{magic: "\xfd7zXZ\x00", tool: "xz -d"},
	{magic: "\x04\x22\x4d\x18", tool: "lz4 -d"},
	{magic: "PK\x03\x04", tool: "unzip"},
}

// bufferSize is how much is read of a file at once.
const bufferSize = 1 << 20

// unpack reads what in holds, decompressed.
func unpack(in io.Reader) (_ *bufio.Reader, compressed bool, _ error) {
	r := bufio.NewReaderSize(in, bufferSize)
	head, _ := r.Peek(6) // a file that is too short is no capture: open says so
	for _, p := range packings {
		switch {
		case !bytes.HasPrefix(head, []byte(p.magic)):
		case p.reader == nil:
			return nil, true, fmt.Errorf("the file is compressed: unpack it first (%s)", p.tool)
		default:
			plain, err := p.reader(r)
			if err != nil {
				return nil, true, fmt.Errorf("decompress: %w", err)
			}
			return bufio.NewReaderSize(plain, bufferSize), true, nil
		}
	}
	return r, false, nil
}
