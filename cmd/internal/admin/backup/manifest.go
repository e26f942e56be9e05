package backup

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/klauspost/compress/zstd"

	"colod/coordinator/api"
	"colod/internal/vmid"
)

// manifest is what an image of a backup knows of itself. It is stored as compressed JSON in an
// extension of the header, so the image remains one ordinary qcow2 file. If it is too large for the
// header, it is appended to the file, and the extension says where.
type manifest struct {
	Format int       `json:"format"`         // manifestFormat
	ID     string    `json:"id"`             // of the backup; the same in all of its images
	Base   string    `json:"base,omitempty"` // ID of the backup that it needs, if that has one
	VM     string    `json:"pair"`
	Time   time.Time `json:"time"`
	Frozen bool      `json:"frozen"`
	Series bool      `json:"series,omitempty"` // made with Options.Keep, which may delete it
	Disk   int       `json:"disk"`
	Disks  []int     `json:"disks"`  // all of the backup
	Digest string    `json:"sha256"` // the digest of what the VM sees, with the bases; see digester

	// Order is the place in the series: Time, or later if the clock has gone back since the backup
	// before.
	Order time.Time `json:"order,omitzero"`

	Machine  *api.BackupMachine `json:"machine,omitempty"`
	Identity *vmid.VMIdentity   `json:"vm,omitempty"`
	Stopped  string             `json:"stopped,omitempty"` // see api.BackupSnapshot
}

func (m *manifest) readOwner() Owner { return NewOwner(m.Identity, m.Machine) }

// manifestFormat is the highest version of the manifest that colod reads, and the one that it writes.
const manifestFormat = 1

const (
	manifestKind = 0x636f6c6d // "colm": the manifest
	trailerKind  = 0x636f6c74 // "colt": its offset and length in the file

	// maxInHeader leaves room for QEMU's own extensions and for the name of the base.
	maxInHeader = headerSize - 4<<10
	maxManifest = 2 * api.MaxVariables
)

// errNewer is not damage, so it cannot be overridden.
var errNewer = errors.New("it was made by a newer colod: upgrade colod")

// writeManifest is the last change of an image: QEMU would overwrite what is appended to it.
func writeManifest(f *os.File, m *manifest) error {
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	z, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(true))
	if err != nil {
		return err
	}
	defer z.Close()
	packed := z.EncodeAll(text, nil)
	if len(packed) <= maxInHeader {
		return addExtension(f, manifestKind, packed)
	}
	end, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	end = (end + headerSize - 1) &^ (headerSize - 1) // behind the last cluster
	if _, err := f.WriteAt(packed, end); err != nil {
		return err
	}
	place := binary.BigEndian.AppendUint64(nil, uint64(end))
	return addExtension(f, trailerKind, binary.BigEndian.AppendUint64(place, uint64(len(packed))))
}

// readManifest returns nil for an image without one. Such a backup has no checksums.
func readManifest(f io.ReaderAt, head []byte) (*manifest, error) {
	packed, _, _ := findExtension(head, manifestKind)
	if place, _, _ := findExtension(head, trailerKind); len(place) == 16 {
		packed = make([]byte, min(binary.BigEndian.Uint64(place[8:]), maxManifest))
		if _, err := f.ReadAt(packed, int64(binary.BigEndian.Uint64(place))); err != nil {
			return nil, fmt.Errorf("its description cannot be read: %w", err)
		}
	}
	if packed == nil {
		return nil, nil
	}
	z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxManifest))
	if err != nil {
		return nil, err
	}
	defer z.Close()
	m := new(manifest)
	text, err := z.DecodeAll(packed, nil)
	if err == nil {
		err = json.Unmarshal(text, m)
	}
	switch {
	case m.Format > manifestFormat:
		return nil, errNewer
	case err != nil:
		return nil, fmt.Errorf("its description cannot be read: %w", err)
	case m.ID == "" || len(m.Disks) == 0 || len(m.Disks) > 64:
		return nil, errors.New("its description is not complete")
	}
	return m, nil
}
