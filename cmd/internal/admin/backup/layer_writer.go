package backup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
)

// layerWriter appends clusters to an empty image that qemu-img create has made. It follows QEMU's
// docs/interop/qcow2.txt. The clusters must come in ascending order, and the image is valid only
// after finish.
type layerWriter struct {
	f       *os.File
	cluster int64 // size of a cluster, in bytes

	l1Table, refcountTable int64 // offsets in the file
	refcountSlots          int64 // entries of the refcount table
	first, end             int64 // offsets in the file between which the appended clusters lie

	l2Table []byte // being filled; nil before the first cluster
	l1Index int64  // of l2Table
}

const (
	entrySize = 8 // in the L1, L2 and refcount tables
	// Flags of an entry: the cluster's refcount is 1; the cluster reads as zeros, whatever the base
	// has there.
	entryCopied, entryZeros = 1 << 63, 1
)

// newLayerWriter fails unless the image in f has clusters of this size, and the usual layout.
func newLayerWriter(f *os.File, cluster int64) (*layerWriter, error) {
	var head [104]byte
	if _, err := f.ReadAt(head[:], 0); err != nil {
		return nil, err
	}
	be := binary.BigEndian
	version, clusterBits, incompatible, refcountOrder := be.Uint32(head[4:]), be.Uint32(head[20:]), be.Uint64(head[72:]), be.Uint32(head[96:])
	isUsual := version == 3 && incompatible == 0 && refcountOrder == 4 // refcounts of 16 bits
	if !isUsual || 1<<clusterBits != cluster {
		return nil, errors.New("qemu-img has made an image with a layout that colod does not know")
	}
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	w := &layerWriter{f: f, cluster: cluster, l1Table: int64(be.Uint64(head[40:])), refcountTable: int64(be.Uint64(head[48:])),
		refcountSlots: int64(be.Uint32(head[56:])) * cluster / entrySize}
	used := max(st.Size(), w.l1Table+entrySize*int64(be.Uint32(head[36:])))
	w.first = (used + cluster - 1) / cluster * cluster
	w.end = w.first
	return w, nil
}

// putData stores the cluster that the disk has at off. Only the disk's last cluster may be short.
func (w *layerWriter) putData(off int64, data []byte) error {
	at := w.allocate()
	if _, err := w.f.WriteAt(data, at); err != nil {
		return err
	}
	return w.setEntry(off, uint64(at)|entryCopied)
}

// putZeros makes the disk's cluster at off read as zeros. It takes no space.
func (w *layerWriter) putZeros(off int64) error { return w.setEntry(off, entryZeros) }

// allocate returns the offset of a new cluster in the file.
func (w *layerWriter) allocate() int64 {
	w.end += w.cluster
	return w.end - w.cluster
}

func (w *layerWriter) setEntry(off int64, entry uint64) error {
	number, perTable := off/w.cluster, w.cluster/entrySize
	if w.l2Table == nil || number/perTable != w.l1Index {
		if err := w.writeL2Table(); err != nil {
			return err
		}
		w.l2Table, w.l1Index = make([]byte, w.cluster), number/perTable
	}
	binary.BigEndian.PutUint64(w.l2Table[number%perTable*entrySize:], entry)
	return nil
}

func (w *layerWriter) writeL2Table() error {
	if w.l2Table == nil {
		return nil
	}
	at := w.allocate()
	if _, err := w.f.WriteAt(w.l2Table, at); err != nil {
		return err
	}
	return w.writeEntry(w.l1Table, w.l1Index, uint64(at)|entryCopied)
}

func (w *layerWriter) writeEntry(table, index int64, entry uint64) error {
	_, err := w.f.WriteAt(binary.BigEndian.AppendUint64(nil, entry), table+index*entrySize)
	return err
}

// finish writes the last table, and gives each appended cluster the refcount 1. That includes the
// refcount blocks which it appends meanwhile.
func (w *layerWriter) finish() error {
	if err := w.writeL2Table(); err != nil {
		return err
	}
	one := []byte{0, 1}
	perBlock := w.cluster / int64(len(one))
	for number := w.first / w.cluster; number < w.end/w.cluster; {
		block, err := w.findRefcountBlock(number / perBlock)
		if err != nil {
			return err
		}
		count := min(w.end/w.cluster-number, perBlock-number%perBlock)
		if _, err := w.f.WriteAt(bytes.Repeat(one, int(count)), block+number%perBlock*int64(len(one))); err != nil {
			return err
		}
		number += count
	}
	return w.f.Truncate(w.end) // completes the last cluster
}

// findRefcountBlock returns the offset of a refcount block, which it allocates if there is none.
func (w *layerWriter) findRefcountBlock(index int64) (int64, error) {
	if index >= w.refcountSlots { // at 16 TiB
		return 0, errors.New("too much differs from the base: make a full backup")
	}
	var entry [entrySize]byte
	if _, err := w.f.ReadAt(entry[:], w.refcountTable+index*entrySize); err != nil {
		return 0, err
	}
	if at := binary.BigEndian.Uint64(entry[:]); at != 0 {
		return int64(at), nil
	}
	at := w.allocate()
	return at, w.writeEntry(w.refcountTable, index, uint64(at))
}
