package qmp

import (
	"bytes"
	"path/filepath"
	"testing"
)

// FuzzBackingName: of any image a name that stands in it, of the length that qcow2 allows, or none.
func FuzzBackingName(f *testing.F) {
	f.Add(append([]byte("QFI\xfb\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00\x14\x00\x00\x00\x02"), "/a"...))
	f.Fuzz(func(t *testing.T, image []byte) {
		if format := backingFormat(bytes.NewReader(image)); len(format) > 4096 {
			t.Fatalf("a format of %d bytes", len(format))
		}
		if name := backingName(bytes.NewReader(image)); len(name) > 1023 || !bytes.Contains(image, []byte(name)) {
			t.Fatalf("%d bytes: %q", len(name), name)
		}
	})
}

// FuzzPathsIn: the files that an argument of QEMU's opens to it are absolute paths, in whatever
// form the argument names them.
func FuzzPathsIn(f *testing.F) {
	for _, arg := range []string{
		"if=none,file=/srv/a,,b.img,readonly=on", `file=json:{"driver":"file","filename":"/srv/a"}`, `{"driver":"nbd","server":{"type":"unix","path":"/run/x"}}`,
		"file=nbd:unix:/srv/sock:exportname=x", "unix:/run/vnc.sock", "fat:rw:/srv/../etc", "json:{",
	} {
		f.Add(arg)
	}
	f.Fuzz(func(t *testing.T, arg string) {
		paths, _ := pathsIn(arg)
		for _, p := range paths {
			if !filepath.IsAbs(p.path) || filepath.Clean(p.path) != p.path {
				t.Errorf("%q has the path %q", arg, p.path)
			}
		}
	})
}
