package vmimport

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/klauspost/compress/gzip"

	"colod/internal/util/lazyre"
	"colod/internal/util/usertext"
)

// This file reads the files of an appliance, which is a VM that another hypervisor has exported.
// They are in a tar archive (OVA), or in the directory of the VM's description (OVF or VMX). The
// appliance's manifest is its .mf file, which has checksums.

// maxMembers bounds the files of an appliance. Those with most disks in chunks have some thousands.
const maxMembers = 100_000

// maxSparse bounds the sparse files of an archive, because each is searched from the archive's
// beginning.
const maxSparse = 64

// member is a file of an appliance: in its archive, or beside its description.
type member struct {
	path         string // of the file that has it
	offset, size int64
	stored       int64 // bytes that it takes in that file, at most
	// sparse says that the archive leaves out its holes. offset then counts entries, not bytes.
	sparse bool
}

// appliance is the files that belong to the description of a VM.
type appliance struct {
	path    string // of the archive or the description
	members map[string]member
	dir     *os.Root // nil for an archive
	sums    manifest // of its files, as far as it has one
	// unreadSums is the number of lines in its manifests that are no checksums.
	unreadSums int
}

// openOVA lists what an archive holds. Its names are only compared with those of the description:
// nothing is ever written to a file that is called so.
func openOVA(name string) (*appliance, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	a := &appliance{path: name, members: map[string]member{}}
	r := tar.NewReader(f)
	for entry, sparse := int64(0), 0; ; entry++ {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return a, nil
		}
		if err != nil {
			return nil, fmt.Errorf("%s is damaged or is incomplete: %w", name, err)
		}
		if h.Typeflag != tar.TypeReg && h.Typeflag != tar.TypeGNUSparse {
			continue
		}
		at, err := f.Seek(0, io.SeekCurrent)
		if err != nil {
			return nil, err
		}
		m := member{path: name, offset: at, size: h.Size, stored: min(h.Size, st.Size()-at)}
		if m.sparse = isSparse(h); m.sparse {
			if m.offset, sparse = entry, sparse+1; sparse > maxSparse {
				return nil, fmt.Errorf("%s holds more than %d sparse files: unpack it (tar -xf %[1]s), and import the description in it", name, maxSparse)
			}
		}
		key := path.Clean(h.Name)
		if _, twice := a.members[key]; twice || len(a.members) == maxMembers {
			return nil, fmt.Errorf("%s holds %q twice, or more than %d files: export the VM again", name, key, maxMembers)
		}
		if !m.sparse && m.stored < m.size { // the next entry shows it for a sparse one
			return nil, fmt.Errorf("%s is incomplete: %q extends beyond the end of the file; copy it again", name, key)
		}
		a.members[key] = m
	}
}

// isSparse recognises the forms of GNU tar's --sparse: an entry type of its own, or pax records.
func isSparse(h *tar.Header) bool {
	for key := range h.PAXRecords {
		if strings.HasPrefix(key, "GNU.sparse.") {
			return true
		}
	}
	return h.Typeflag == tar.TypeGNUSparse
}

// openFolder is for the description of an appliance that was unpacked.
func openFolder(description string) (*appliance, error) {
	dir, err := os.OpenRoot(filepath.Dir(description))
	if err != nil {
		return nil, err
	}
	return &appliance{path: description, dir: dir}, nil
}

func (a *appliance) close() {
	if a.dir != nil {
		a.dir.Close()
	}
}

// find is the file that the description calls name. Beside a description it may be a link, but not
// out of the directory.
func (a *appliance) find(name string) (member, error) {
	name = strings.ReplaceAll(name, `\`, "/")
	if a.dir == nil {
		if m, ok := a.members[path.Clean(name)]; ok {
			return m, nil
		}
		return member{}, fmt.Errorf("%s does not hold %q: %w", a.path, name, fs.ErrNotExist)
	}
	if !filepath.IsLocal(name) {
		return member{}, fmt.Errorf("%s names %q, which is not in its directory: copy it there, and write its name without a path", a.path, name)
	}
	st, err := a.dir.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return member{}, fmt.Errorf("%q, which belongs to %s, is missing in its directory: %w", name, a.path, fs.ErrNotExist)
	}
	if err != nil {
		return member{}, fmt.Errorf("%q, which belongs to %s, cannot be used: %w; put the file itself next to it, not a link", name, a.path, err)
	}
	if !st.Mode().IsRegular() {
		return member{}, fmt.Errorf("%q, which belongs to %s, is no file", name, a.path)
	}
	return member{path: filepath.Join(a.dir.Name(), name), size: st.Size(), stored: st.Size()}, nil
}

// called is what a file is called that a description names by an address, as with %20 for a blank.
func (a *appliance) called(address string) string {
	if _, err := a.find(address); errors.Is(err, fs.ErrNotExist) {
		if name, err := url.PathUnescape(address); err == nil {
			return name
		}
	}
	return address
}

// chunkName is that of a piece of a disk that is split: NAME.000000000, NAME.000000001 and so on.
func chunkName(name string, i int) string { return fmt.Sprintf("%s.%09d", name, i) }

func (a *appliance) chunks(name string) ([]member, error) {
	var all []member
	for len(all) < maxMembers {
		m, err := a.find(chunkName(name, len(all)))
		if errors.Is(err, fs.ErrNotExist) && len(all) > 0 {
			return all, nil
		}
		if err != nil {
			return nil, err
		}
		all = append(all, m)
	}
	return nil, fmt.Errorf("disk %q has more than %d chunks", name, maxMembers)
}

// read returns a small file, such as a description.
func (a *appliance) read(m member) ([]byte, error) {
	if m.size > maxText {
		return nil, fmt.Errorf("the description in %s has more than %d bytes", m.path, maxText)
	}
	var b bytes.Buffer
	err := m.copyTo(&b)
	return b.Bytes(), err
}

func (m member) copyTo(w io.Writer) error {
	f, err := os.Open(m.path)
	if err != nil {
		return err
	}
	defer f.Close()
	if !m.sparse {
		_, err = io.Copy(w, io.NewSectionReader(f, m.offset, m.size))
		return err
	}
	r := tar.NewReader(f)
	for range m.offset + 1 {
		if _, err := r.Next(); err != nil {
			return err
		}
	}
	_, err = io.Copy(w, r)
	return err
}

// checksum is a line of a manifest: SHA256(web1-disk1.vmdk)= 9f86...
// OpenSSL 3 writes SHA2-256.
var checksum = lazyre.New(`(?i)^(?:(MD5)|SHA(?:2?-)?(1|256|384|512))\s*\((.+)\)\s*=\s*([0-9a-f]+)$`)

// manifest has the checksums of an appliance's files, by name.
type manifest map[string]sum

type sum struct{ kind, value string }

// parseManifest reads a manifest, and counts the lines that are no checksums.
func parseManifest(data []byte) (all manifest, unread int) {
	text, err := decodeText(data)
	if err != nil {
		return nil, 1
	}
	all = manifest{}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		switch m := checksum().FindStringSubmatch(line); {
		case m != nil && m[1] != "":
			all[path.Clean(m[3])] = sum{"MD5", strings.ToLower(m[4])}
		case m != nil:
			all[path.Clean(m[3])] = sum{"SHA" + m[2], strings.ToLower(m[4])}
		case line != "":
			unread++
		}
	}
	return all, unread
}

func (s sum) hash() hash.Hash {
	switch s.kind {
	case "MD5":
		return md5.New()
	case "SHA1":
		return sha1.New()
	case "SHA384":
		return sha512.New384()
	case "SHA512":
		return sha512.New()
	}
	return sha256.New()
}

// check compares a file with the manifest. One that it does not name is right.
func (all manifest) check(ctx context.Context, name string, m member, tell func(done int64)) error {
	s, ok := all[path.Clean(name)]
	if !ok {
		return nil
	}
	h := s.hash()
	if err := m.copyTo(&tee{ctx, h, 0, tell}); err != nil {
		return err
	}
	if is := hex.EncodeToString(h.Sum(nil)); is != s.value {
		return fmt.Errorf("%q of %s is damaged: its checksum is %s, and the manifest has %s; copy it again", name, m.path, is, s.value)
	}
	return nil
}

// tee is a writer that tells how far it is, and ends with ctx.
type tee struct {
	ctx  context.Context
	to   io.Writer
	done int64
	tell func(done int64)
}

func (t *tee) Write(b []byte) (int, error) {
	if err := t.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := t.to.Write(b)
	t.done += int64(n)
	t.tell(t.done)
	return n, err
}

// readSums reads the appliance's manifest; there may be none.
func (a *appliance) readSums() error {
	var names []string
	if a.dir != nil {
		names = []string{strings.TrimSuffix(filepath.Base(a.path), filepath.Ext(a.path)) + ".mf"}
	}
	for name := range a.members {
		if ending(name) == "mf" && !strings.HasPrefix(path.Base(name), "._") { // that is what macOS adds
			names = append(names, name)
		}
	}
	a.sums = manifest{}
	for _, name := range names {
		m, err := a.find(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		var text []byte
		if err == nil {
			text, err = a.read(m)
		}
		if err != nil {
			return err
		}
		sums, unread := parseManifest(text)
		a.unreadSums += unread
		for name, s := range sums {
			a.sums[a.called(name)] = s
		}
	}
	return nil
}

// unpack writes the disk's image to a file without a name.
func (p *diskFiles) unpack(ctx context.Context, dir string, tell func(done int64)) (*os.File, error) {
	to, err := unnamed(dir)
	if err != nil {
		return nil, err
	}
	in, pieces := io.Pipe()
	go func() {
		var err error
		for _, m := range p.pieces {
			if err = m.copyTo(pieces); err != nil {
				break
			}
		}
		pieces.CloseWithError(err)
	}()
	defer in.Close()
	var r io.Reader = &watched{Reader: in, tell: tell}
	if p.gzip {
		if r, err = gzip.NewReader(r); err != nil {
			to.Close()
			return nil, fmt.Errorf("unpack %s: %w", p.name, err)
		}
	}
	n, err := io.Copy(&filler{ctx: ctx, file: to}, io.LimitReader(r, p.limit+1))
	if err == nil && n > p.limit {
		err = p.tooLarge()
	}
	if err == nil {
		err = to.Truncate(n) // it may end with a hole
	}
	if err != nil {
		to.Close()
		return nil, fmt.Errorf("unpack %s: %w", p.name, err)
	}
	return to, nil
}

func (p *diskFiles) tooLarge() error {
	return fmt.Errorf("it has more than %s, which is too much for the capacity in the description: export the VM again", usertext.FormatMiB(p.limit))
}

// number reads a number that a description may have written with blanks.
func number(text string) (int64, error) {
	n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil || n < 0 {
		return 0, fmt.Errorf("%q is no number", text)
	}
	return n, nil
}
