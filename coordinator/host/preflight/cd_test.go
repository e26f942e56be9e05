package preflight

import (
	"archive/tar"
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp/qemutest"
)

// overlay returns size bytes that are zero, except for the texts at their offsets.
func overlay(size int, texts map[int]string) []byte {
	b := make([]byte, size)
	for at, text := range texts {
		copy(b[at:], text)
	}
	return b
}

type cdCase struct {
	name    string
	content []byte
	want    string // in the refusal; empty for a good CD
}

func listCDCases(t testing.TB) []cdCase {
	iso := qemutest.MakeCD("\x00")
	hybrid := slices.Clone(iso)
	copy(hybrid[510:], "\x55\xaa")
	long := func(n uint32) string { return string(binary.LittleEndian.AppendUint32(nil, n)) }
	udf := overlay(300*2048, map[int]string{
		16 * 2048: "\x00BEA01", 256 * 2048: "\x02", 256*2048 + 16: long(2048) + long(32), 32 * 2048: "\x05", 32*2048 + 188: long(260) + long(40),
	})
	fat := overlay(128*512, map[int]string{0: "\xeb\x3c\x90", 11: "\x00\x02", 19: "\x80", 54: "FAT12   ", 510: "\x55\xaa"})
	fat32 := overlay(128*512, map[int]string{0: "\xeb\x58\x90", 11: "\x00\x02", 32: "\x80", 82: "FAT32   ", 510: "\x55\xaa"})
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	must.OK(t, w.WriteHeader(&tar.Header{Name: "a.iso", Size: int64(len(iso))}))
	_, err := w.Write(iso)
	must.OK(t, err)
	return []cdCase{
		{"ISO 9660", iso, ""},
		{"hybrid", hybrid, ""},
		{"padded", slices.Concat(iso, make([]byte, 1000)), ""},
		{"UDF", udf, ""},
		{"FAT12", fat, ""},
		{"FAT32", fat32, ""},
		{"cut ISO 9660", iso[:40000], "is incomplete: it has 40000 bytes, and its file system needs 65536"},
		{"cut in its descriptor", iso[:33000], "is incomplete"},
		{"cut UDF", udf[:299*2048], "is incomplete"},
		{"UDF cut before its anchor", udf[:100*2048], "is incomplete"},
		{"cut FAT", fat[:4096], "is incomplete"},
		{"empty", nil, "is empty"},
		{"zeros", make([]byte, 1<<17), "only zeros"},
		{"error page", []byte("\n<!DOCTYPE html><title>Not found</title>"), "web page"},
		{"error of a storage service", []byte(`<?xml version="1.0"?><Error>`), "web page"},
		{"user-data", []byte("#cloud-config\r\n"), "cloud-localds"},
		{"user-data in UTF-16", []byte("\xff\xfe#\x00c\x00"), "cloud-localds"},
		{"gzip", []byte("\x1f\x8b\x08\x00"), "gunzip -k"},
		{"bzip2", []byte("BZh91AY&SY"), "bunzip2 -k"},
		{"xz", []byte("\xfd7zXZ\x00\x00"), "unxz -k"},
		{"ZIP", []byte("PK\x03\x04\x00"), "take the CD image in it"},
		{"tar", archive.Bytes(), "tar -xf"},
		{"qcow2", []byte("QFI\xfb\x00"), "qemu-img convert -f qcow2"},
		{"VHDX", []byte("vhdxfile\x00"), "qemu-img convert -f vhdx"},
		{"raw disk", overlay(1<<17, map[int]string{0: "\xeb\x63\x90", 510: "\x55\xaa"}), "image of a disk"},
		{"program", []byte("MZ\x90\x00\x03"), "has no file system"},
	}
}

func TestCDsAreJudgedByContent(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cd")
	for _, c := range listCDCases(t) {
		must.OK(t, os.WriteFile(path, c.content, 0o600))
		if what, cure := CheckCD(path); (what == "") != (c.want == "") || !strings.Contains(what+"; "+cure, c.want) {
			t.Errorf("%s: %q, %q, want %q", c.name, what, cure, c.want)
		}
	}
}

// TestOddCDs: an odd CD image is refused only when it is added. A VM that already has one starts,
// and can be changed.
func TestOddCDs(t *testing.T) {
	need.QEMU(t)
	h := Host{StateDir: t.TempDir()}
	for _, content := range []string{"<html>", "QFI\xfb"} {
		path := filepath.Join(h.StateDir, "odd.iso")
		must.OK(t, os.WriteFile(path, []byte(content), 0o600))
		with := makeVM(t, "cdroms", path)
		if err := FindFault(h.Check(t.Context(), makeVM(t), with)); err == nil || !strings.HasPrefix(err.Error(), "cdroms[0]: ") {
			t.Errorf("%q is added: %v", content, err)
		}
		for name, problems := range map[string][]Problem{
			"restarts":         h.CheckMachine(t.Context(), with),
			"is changed":       h.Check(t.Context(), with, makeVM(t, "cdroms", path, "vm.smp", "2")),
			"gets to a host":   h.Check(t.Context(), nil, with),
			"loses the odd CD": h.Check(t.Context(), with, makeVM(t)),
		} {
			if err := FindFault(problems); err != nil {
				t.Errorf("the VM with %q %s: %v", content, name, err)
			}
		}
	}
}

func FuzzCD(f *testing.F) {
	for _, c := range listCDCases(f) {
		if len(c.content) <= 1<<16 {
			f.Add(c.content)
		}
	}
	f.Fuzz(func(t *testing.T, content []byte) {
		if what, cure := CheckCDContent("cd", bytes.NewReader(content), int64(len(content))); (what == "") != (cure == "") {
			t.Errorf("%q, %q", what, cure)
		}
	})
}
