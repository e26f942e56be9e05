package backup

import (
	"context"
	"errors"
	"fmt"
	"os"

	"colod/cmd/internal/admin/vmimport"
)

// This file turns a disk of a backup into the image of a new VM. The disk's chain is its image with
// the earlier backups on which that image is based (chain.go).

// Unpack writes a disk that was checked into f, as a qcow2 image that needs no other file. It reads
// the image back, and syncs it.
func (d *Disk) Unpack(ctx context.Context, f *os.File, progress func(done int64)) error {
	if d.copyLive != nil {
		return errors.Join(d.copyLive(f, progress), f.Sync())
	}
	err := vmimport.WorkOn(ctx, f, d.chain.files(), func(share float64) { progress(int64(share * float64(d.Size) / 2)) },
		"convert", "-p", "-O", "qcow2", d.chain.name(), vmimport.Output)
	sum := ""
	if err == nil {
		sum, err = digestImage(ctx, f.Name(), nil, d.Size, func(done int64) { progress((d.Size + done) / 2) })
	}
	if err == nil && sum != d.Digest {
		err = errChanged
	}
	if err == nil {
		err = f.Sync()
	}
	if err != nil {
		return fmt.Errorf("copy %s to %s: %w", d.Path, f.Name(), err)
	}
	return nil
}

// digestImage is the checksum of an image whose header names its bases correctly.
func digestImage(ctx context.Context, path string, bases []string, size int64, progress func(done int64)) (string, error) {
	return readContent(ctx, nodeName(qcow2Node(path)), append([]string{path}, bases...), size, func(off int64, _ []byte) error {
		progress(off)
		return nil
	})
}
