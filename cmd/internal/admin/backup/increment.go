package backup

import (
	"bytes"
	"context"
	"fmt"
	"os"

	"colod/cmd/internal/admin/vmimport"
	"colod/qmp/nbd"
)

// This file writes an increment: a qcow2 image with only the blocks in which the VM's disk differs
// from an earlier backup, the base. That work is not left to qemu-img rebase, which reads and
// compares the whole virtual size of both images, holes included. Here only those blocks are read
// in which the VM's disk or the base has data.

// readAhead is how much of the VM's disk is read with one request.
const readAhead = 32 * blockSize

// writeIncrement writes the blocks in which the VM's disk differs from base to f, which is an empty
// layer on base.
func writeIncrement(ctx context.Context, f *os.File, source export, size int64, base *vmimport.Image, tell func(float64)) error {
	out, err := newLayerWriter(f, blockSize)
	if err != nil {
		return err
	}
	disk, err := nbd.Dial(ctx, source.socket, source.name)
	if err != nil {
		return err
	}
	defer disk.Close()
	defer context.AfterFunc(ctx, func() { disk.Close() })()
	w := &incrementWriter{disk: disk, size: size, out: out, tell: tell, buffer: make([]byte, readAhead)}
	if err := disk.Data(w.addData); err != nil {
		return fmt.Errorf("read the VM's disk: %w", err)
	}
	cutter := &blockCutter{size: base.Size, each: w.compareWithBase}
	if err := readBlocks(ctx, nodeName(qcow2Node(base.Path)), base.Files(), cutter); err != nil {
		return err
	}
	if err := w.compareWithZeros(size); err != nil {
		return err
	}
	return out.finish()
}

// incrementWriter walks through the data of the VM's disk and of the base together, in ascending
// order.
type incrementWriter struct {
	disk *nbd.Client
	size int64 // of the disk
	out  *layerWriter
	tell func(share float64)

	unread []nbd.Range // the whole blocks of the disk that may have data, and are not compared yet
	ahead  []byte      // the start of unread[0], as far as it is in buffer
	buffer []byte
}

// addData notes the next range in which the disk may have data.
func (w *incrementWriter) addData(r nbd.Range) {
	from, to := r.Off&^(blockSize-1), min((r.Off+r.Len+blockSize-1)&^(blockSize-1), w.size)
	if n := len(w.unread); n > 0 && from <= w.unread[n-1].Off+w.unread[n-1].Len {
		w.unread[n-1].Len = to - w.unread[n-1].Off
	} else if from < to {
		w.unread = append(w.unread, nbd.Range{Off: from, Len: to - from})
	}
}

// compareWithBase takes the base's next block that is not all zeros.
func (w *incrementWriter) compareWithBase(off int64, old []byte) error {
	if off >= w.size { // the disk has become smaller
		return nil
	}
	if err := w.compareWithZeros(off); err != nil {
		return err
	}
	return w.compareBlock(off, old)
}

// compareWithZeros compares the disk's remaining data before end, where the base has only zeros.
func (w *incrementWriter) compareWithZeros(end int64) error {
	for len(w.unread) > 0 && w.unread[0].Off < end {
		if err := w.compareBlock(w.unread[0].Off, nil); err != nil {
			return err
		}
	}
	return nil
}

// compareBlock writes the disk's block at off to the layer, unless the base has the same content.
// The base reads as old, followed by zeros.
func (w *incrementWriter) compareBlock(off int64, old []byte) error {
	w.tell(float64(off) / float64(w.size))
	block, err := w.readBlock(off)
	if err != nil {
		return fmt.Errorf("read the VM's disk: %w", err)
	}
	shared := min(len(block), len(old))
	switch {
	case bytes.Equal(block[:shared], old[:shared]) && isZero(block[shared:]):
		return nil
	case isZero(block):
		return w.out.putZeros(off)
	}
	return w.out.putData(off, block)
}

// readBlock returns the disk's block at off. No unread block may come before it.
func (w *incrementWriter) readBlock(off int64) ([]byte, error) {
	n := min(blockSize, w.size-off)
	if len(w.unread) == 0 || off < w.unread[0].Off {
		return zeros[:n], nil
	}
	r := &w.unread[0]
	if len(w.ahead) == 0 {
		w.ahead = w.buffer[:min(r.Len, readAhead)]
		if isHole, err := w.disk.Read(w.ahead, off); err != nil {
			return nil, err
		} else if isHole {
			clear(w.ahead)
		}
	}
	block := w.ahead[:n]
	w.ahead = w.ahead[n:]
	if r.Off, r.Len = off+n, r.Len-n; r.Len == 0 {
		w.unread = w.unread[1:]
	}
	return block, nil
}

func isZero(block []byte) bool { return bytes.Equal(block, zeros[:len(block)]) }
