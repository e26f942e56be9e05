package vmimport

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/need"
)

// TestCutOff: of an image that has come in part, qemu-img reads the rest as zeros. An import
// refuses it, whatever its format.
func TestCutOff(t *testing.T) {
	need.Programs(t, "sfdisk")
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	for name, table := range map[string]string{"disk": "label: gpt\n- - L\n", "mbr.raw": "label: dos\n- - L\n"} {
		qemu(t, "sh", "-c", `truncate -s 10M "$0" && printf "$1" | sfdisk -q "$0"`, at(name), table)
		qemu(t, "qemu-io", "-f", "raw", "-c", "write -P 5 1M 7M", at(name))
	}
	for _, c := range []struct{ name, format, options, data string }{
		{"web.qcow2", "qcow2", "", ""},
		{"sparse.vmdk", "vmdk", "", ""},
		{"stream.vmdk", "vmdk", "subformat=streamOptimized", ""},
		{"flat.vmdk", "vmdk", "subformat=monolithicFlat", "flat-flat.vmdk"},
		{"split.vmdk", "vmdk", "subformat=twoGbMaxExtentSparse", "split-s001.vmdk"},
		{"web.vdi", "vdi", "", ""},
		{"static.vdi", "vdi", "static=on", ""},
		{"web.vhdx", "vhdx", "", ""},
		{"web.vhd", "vpc", "", ""},
		{"fixed.vhd", "vpc", "subformat=fixed,force_size=on", ""},
		{"web.raw", "raw", "", ""},
		{"mbr.raw", "", "", ""},
		{"child.qcow2", "", "", "web.qcow2"},
	} {
		switch {
		case c.name == "child.qcow2":
			qemu(t, "qemu-img", "convert", "-f", "raw", "-O", "qcow2", at("disk"), at("web.qcow2"))
			qemu(t, "qemu-img", "create", "-q", "-f", "qcow2", "-b", at("web.qcow2"), "-F", "qcow2", at(c.name))
		case c.format != "":
			options := []string{"convert", "-f", "raw", "-O", c.format}
			if c.options != "" {
				options = append(options, "-o", c.options)
			}
			qemu(t, "qemu-img", append(options, at("disk"), at(c.name))...)
		}
		format := ""
		if c.data == "web.qcow2" {
			format = "qcow2" // only a person may name another file
		}
		if err := ForImage("web", at(c.name), format).Fill(t.Context(), dir); err != nil {
			t.Errorf("%s, whole: %v", c.name, err)
		}
		cut := at(c.name)
		if c.data != "" {
			cut = at(c.data)
		}
		st, err := os.Stat(cut)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(cut, st.Size()*6/10); err != nil {
			t.Fatal(err)
		}
		if err := ForImage("web", at(c.name), format).Fill(t.Context(), dir); err == nil ||
			!strings.Contains(err.Error(), "is incomplete") && !strings.Contains(err.Error(), "truncated") {
			t.Errorf("%s, cut off: %v", c.name, err)
		}
	}
}

// TestKilledVM: the image of a VM that was killed is whole, whatever its counts say.
func TestKilledVM(t *testing.T) {
	need.Programs(t, "qemu-img")
	image := filepath.Join(t.TempDir(), "web.qcow2")
	qemu(t, "qemu-img", "create", "-q", "-f", "qcow2", "-o", "lazy_refcounts=on", image, "10M")
	qemu(t, "sh", "-c", `! qemu-io -c "write -P 5 0 2M" -c abort "$0" && ! qemu-img check "$0"`, image)
	if err := ForImage("web", image, "").Fill(t.Context(), t.TempDir()); err != nil {
		t.Error(err)
	}
}

// TestCutOffCD: the image of a CD that has come in part is refused as that of a disk is.
func TestCutOffCD(t *testing.T) {
	need.Programs(t, "qemu-img")
	const sector = 2048
	little := binary.LittleEndian
	plain := func(b []byte, sectors int) { // ISO 9660
		copy(b[16*sector:], "\x01CD001\x01")
		little.PutUint32(b[16*sector+80:], uint32(sectors))
		little.PutUint16(b[16*sector+128:], sector)
	}
	for name, make := range map[string]func(b []byte){
		"iso": func(b []byte) { plain(b, 400) },
		"udf": func(b []byte) { // as an installation disk of Windows, on which ISO 9660 has one file that says so
			plain(b, 30)
			b[256*sector] = 2
			little.PutUint32(b[256*sector+16:], 16*sector)
			little.PutUint32(b[256*sector+20:], 32)
			b[34*sector] = 5
			little.PutUint32(b[34*sector+188:], 260)
			little.PutUint32(b[34*sector+192:], 140)
		},
	} {
		dir := t.TempDir()
		image := filepath.Join(dir, name)
		b := [400 * sector]byte{}
		make(b[:])
		for _, size := range []int{len(b), len(b) - sector} {
			if err := os.WriteFile(image, b[:size], 0o600); err != nil {
				t.Fatal(err)
			}
			m := ForImage("web", image, "raw")
			m.Disks, m.CDROMs = nil, []Disk{{Source: image, Target: "sdb"}}
			err := m.Fill(t.Context(), dir)
			if size == len(b) && err != nil {
				t.Errorf("%s, whole: %v", name, err)
			}
			if size < len(b) && (err == nil || !strings.Contains(err.Error(), "CD sdb: the CD image "+image+" is incomplete: it has 817152 bytes, and its file system needs 819200")) {
				t.Errorf("%s, cut off: %v", name, err)
			}
		}
	}
}
