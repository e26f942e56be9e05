package vmimport

import (
	"bytes"
	"crypto/md5"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"strings"
)

// A backup of Proxmox VE (VMA) is a header with the VM's configuration and the names of its disks,
// and then extents: a table of up to 59 clusters of 64 KiB, and those of their 4-KiB blocks that
// are not zero. Numbers are big-endian, but for the lengths of texts.
const (
	vmaFixed    = 4096 + 256*32 // header without its texts
	vmaHeader   = 8 << 20       // limit of ours for all of it
	vmaDisk     = 1 << 46       // limit of ours for all disks: each cluster is noted in a bit
	vmaExtent   = 512
	vmaClusters = 59
	vmaCluster  = 64 << 10
	vmaBlock    = 4 << 10
)

// vma is a backup's header.
type vma struct {
	id       [16]byte
	config   []byte // the VM's, as in /etc/pve/qemu-server
	firewall []byte // as in /etc/pve/firewall; nil if the VM has no such file
	devices  map[byte]*vmaDevice
}

type vmaDevice struct {
	name string // such as drive-scsi0
	size int64
	seen []uint64 // a bit for each cluster that has come
	left int64    // clusters that have not
}

var errVMA = errors.New("the backup is damaged or is incomplete")

func readVMA(r io.Reader) (*vma, error) {
	head := make([]byte, vmaFixed)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, fmt.Errorf("%w: %w", errVMA, err)
	}
	number := func(at int) uint32 { return binary.BigEndian.Uint32(head[at:]) }
	if string(head[:4]) != "VMA\x00" {
		return nil, errors.New("this is no backup of Proxmox VE")
	}
	if v := number(4); v != 1 {
		return nil, fmt.Errorf("the backup has version %d of its format, and colod reads version 1", v)
	}
	texts, length, size := int(number(48)), int(number(52)), int(number(56))
	if size < vmaFixed || size > vmaHeader || texts < vmaFixed || texts+length > size {
		return nil, fmt.Errorf("%w: its header has %d bytes", errVMA, size)
	}
	head = append(head, make([]byte, size-vmaFixed)...)
	if _, err := io.ReadFull(r, head[vmaFixed:]); err != nil {
		return nil, fmt.Errorf("%w: %w", errVMA, err)
	}
	if !sumIs(head, 32) {
		return nil, fmt.Errorf("%w: the checksum of its header is wrong", errVMA)
	}
	text := func(at uint32) []byte {
		b := head[texts : texts+length]
		if at == 0 || int(at)+2 > len(b) {
			return nil
		}
		b = b[at:]
		return b[2:min(len(b), 2+int(binary.LittleEndian.Uint16(b)))]
	}
	v := &vma{id: [16]byte(head[8:]), devices: map[byte]*vmaDevice{}}
	for i := range 256 {
		content := bytes.TrimRight(text(number(3068+4*i)), "\x00")
		switch string(bytes.TrimRight(text(number(2044+4*i)), "\x00")) {
		case "qemu-server.conf":
			v.config = content
		case "qemu-server.fw":
			v.firewall = content
		}
	}
	var all uint64
	for i := 1; i < 256; i++ {
		at := 4096 + 32*i
		name := bytes.TrimRight(text(number(at)), "\x00")
		if len(name) == 0 {
			continue
		}
		size := binary.BigEndian.Uint64(head[at+8:])
		if size > vmaDisk || all+size > vmaDisk {
			return nil, fmt.Errorf("the backup has more than %d TiB", int64(vmaDisk>>40))
		}
		all += size
		clusters := (int64(size) + vmaCluster - 1) / vmaCluster
		v.devices[byte(i)] = &vmaDevice{name: string(name), size: int64(size), left: clusters}
	}
	if v.config == nil {
		return nil, errors.New("the backup holds no configuration of a VM")
	}
	return v, nil
}

// sumIs compares the MD5 sum at a place with that of all of b. The sum itself counts as zeros.
func sumIs(b []byte, at int) bool {
	want := [md5.Size]byte(b[at:])
	clear(b[at : at+md5.Size])
	return md5.Sum(b) == want
}

// unpack reads what follows the header. write gets a run of blocks; zeros are left out.
func (v *vma) unpack(r io.Reader, write func(d *vmaDevice, data []byte, at int64) error) error {
	head, data := make([]byte, vmaExtent), make([]byte, vmaCluster)
	for _, d := range v.devices {
		d.seen = make([]uint64, (d.left+63)/64)
	}
	for {
		_, err := io.ReadFull(r, head)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("%w: %w", errVMA, err)
		}
		if string(head[:4]) != "VMAE" || [16]byte(head[8:]) != v.id || !sumIs(head, 24) {
			return fmt.Errorf("%w: a part of it has a wrong mark or checksum", errVMA)
		}
		for i := range vmaClusters {
			entry := binary.BigEndian.Uint64(head[40+8*i:])
			if err := v.cluster(r, entry, data, write); err != nil {
				return err
			}
		}
	}
	for _, d := range v.devices {
		if d.left > 0 {
			return fmt.Errorf("%w: %d KiB of %s are missing", errVMA, d.left*vmaCluster>>10, d.name)
		}
	}
	return nil
}

// cluster reads one cluster, whose entry has the blocks that are there, the disk and the cluster's
// number.
func (v *vma) cluster(r io.Reader, entry uint64, data []byte, write func(d *vmaDevice, data []byte, at int64) error) error {
	blocks, id, n := uint16(entry>>48), byte(entry>>32), int64(uint32(entry))
	if id == 0 { // not used
		return nil
	}
	d := v.devices[id]
	if d == nil || n*vmaCluster >= d.size {
		return fmt.Errorf("%w: cluster %d of disk %d is not on it", errVMA, n, id)
	}
	if d.seen[n/64]&(1<<(n%64)) != 0 {
		return fmt.Errorf("%w: cluster %d of %s comes twice", errVMA, n, d.name)
	}
	d.seen[n/64] |= 1 << (n % 64)
	d.left--
	for at := int64(0); blocks != 0; {
		skip := bits.TrailingZeros16(blocks)
		blocks >>= skip
		run := bits.TrailingZeros16(^blocks)
		blocks >>= run
		at += int64(skip) * vmaBlock
		b := data[:run*vmaBlock]
		if _, err := io.ReadFull(r, b); err != nil {
			return fmt.Errorf("%w: %w", errVMA, err)
		}
		to := n*vmaCluster + at
		at += int64(len(b))
		if b = b[:max(0, min(int64(len(b)), d.size-to))]; len(b) == 0 { // the last cluster may be longer than the disk
			continue
		}
		if err := write(d, b, to); err != nil {
			return err
		}
	}
	return nil
}

// device is the disk of a drive, such as scsi0.
func (v *vma) device(drive string) *vmaDevice {
	for _, d := range v.devices {
		if strings.TrimPrefix(d.name, "drive-") == drive {
			return d
		}
	}
	return nil
}
