package vmimport

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"colod/internal/sys/sandbox"
	"colod/internal/util/lazyre"
)

// This file imports a VM from a backup that vzdump of Proxmox VE has made. vma.go reads that
// format, and proxmox.go reads the VM's configuration in it. Each disk is a packed part: an image
// that must be unpacked from the backup before it is copied (part.go).

// unpackers are what vzdump compresses backups with, by the first bytes of a file.
var unpackers = []struct {
	mark string
	open func(ctx context.Context, f io.Reader) (io.ReadCloser, error)
}{
	{"VMA\x00", func(_ context.Context, r io.Reader) (io.ReadCloser, error) { return io.NopCloser(r), nil }},
	{"\x1f\x8b", func(_ context.Context, r io.Reader) (io.ReadCloser, error) { return gzip.NewReader(r) }},
	{"\x28\xb5\x2f\xfd", func(_ context.Context, r io.Reader) (io.ReadCloser, error) {
		z, err := zstd.NewReader(r, zstd.WithDecoderMaxWindow(128<<20))
		if err != nil {
			return nil, err
		}
		return z.IOReadCloser(), nil
	}},
	{"\x89LZO\x00", unpackLZO},
}

// unpackLZO leaves the work to lzop: there is no library of this format with a licence that colod
// can take.
func unpackLZO(ctx context.Context, r io.Reader) (io.ReadCloser, error) {
	bin, err := exec.LookPath("lzop")
	if err != nil {
		return nil, errors.New("it is compressed with lzop, which is not installed (Debian: apt install lzop)")
	}
	ctx, stop := context.WithCancel(ctx)
	cmd, err := sandbox.Command(ctx, sandbox.Spec{Programs: []string{"/usr", "/bin", "/lib", "/lib64", "/etc/ld.so.cache"}}, os.Environ(),
		bin, "-dc")
	if err != nil {
		stop()
		return nil, err
	}
	cmd.Stdin = r
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		stop()
		return nil, err
	}
	return &program{out, func() error {
		stop()
		return cmd.Wait()
	}}, nil
}

type program struct {
	io.Reader
	close func() error
}

func (p *program) Close() error { return p.close() }

// backup is a file of vzdump that is read from its beginning.
type backup struct {
	*vma
	r     io.Reader
	close func()
}

// openBackup reads the header of a backup. It is nil if the file is something else.
func openBackup(ctx context.Context, path string, tell func(done int64)) (*backup, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	head := make([]byte, 8)
	n, _ := f.ReadAt(head, 0) // a shorter file is none
	for _, u := range unpackers {
		if !bytes.HasPrefix(head[:n], []byte(u.mark)) {
			continue
		}
		r, err := u.open(ctx, &watched{Reader: f, tell: tell})
		if err != nil {
			f.Close()
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		b := &backup{r: bufio.NewReaderSize(r, 1<<20), close: func() {
			r.Close()
			f.Close()
		}}
		mark, err := b.r.(*bufio.Reader).Peek(4)
		if err == nil && string(mark) == "VMA\x00" {
			if b.vma, err = readVMA(b.r); err == nil {
				return b, nil
			}
			b.close()
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		b.close()
		return nil, nil
	}
	f.Close()
	return nil, nil
}

// vzdumpName is how Proxmox VE calls its backups.
var vzdumpName = lazyre.New(`^vzdump-qemu-([0-9]+)-`)

// fromBackup reads the VM of a backup, nil if the file is none.
func fromBackup(ctx context.Context, path string) (*Machine, error) {
	b, err := openBackup(ctx, path, func(int64) {})
	if b == nil {
		return nil, err
	}
	b.close()
	st, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	id := ""
	if m := vzdumpName().FindStringSubmatch(filepath.Base(path)); m != nil {
		id = m[1]
	}
	m, err := fromProxmox(b.config, nil, id, func(name string) *Disk {
		d := b.device(name)
		if d == nil {
			return nil
		}
		// How much is in a compressed backup is not known before it is read.
		return &Disk{Target: name, Source: path, Format: "raw", Size: (d.size + 1023) &^ 1023, part: &part{name: d.name,
			size: min(st.Size(), d.size), packed: true}}
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if isFirewallEnabled(b.firewall) {
		m.noteFirewall("the backup shows that it is enabled")
	}
	m.prepare = func(ctx context.Context, dir string, progress Progress) error {
		return m.unpackBackup(ctx, path, dir, Disk{Source: path, Size: st.Size(), Doing: "unpacking"}, progress)
	}
	return m, nil
}

// unpackBackup writes each disk of a backup to a file without a name.
func (m *Machine) unpackBackup(ctx context.Context, path, dir string, whole Disk, progress Progress) error {
	b, err := openBackup(ctx, path, func(done int64) { progress(whole, float64(done)/float64(whole.Size)) })
	if err != nil {
		return err
	}
	defer b.close()
	to := map[string]*filler{}
	for _, d := range slices.Concat(m.Disks, m.NVRAM) {
		f, err := unnamed(dir)
		if err != nil {
			return err
		}
		d.part.file = f
		if err := f.Truncate(b.device(d.Target).size); err != nil {
			return err
		}
		to[d.part.name] = &filler{ctx: ctx, file: f}
	}
	err = b.unpack(b.r, func(d *vmaDevice, data []byte, at int64) error {
		w := to[d.name]
		if w == nil { // the memory of a VM that ran, or a disk that it does not use
			return ctx.Err()
		}
		_, err := w.WriteAt(data, at)
		return err
	})
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}
