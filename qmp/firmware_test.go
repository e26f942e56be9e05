package qmp

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// TestFindFirmware: the first build whose files are there and whose variables have the VM's size.
func TestFindFirmware(t *testing.T) {
	dir := t.TempDir()
	at := func(name string, size int) string {
		path := filepath.Join(dir, name)
		if size > 0 {
			must.OK(t, os.WriteFile(path, make([]byte, size), 0o600))
		}
		return path
	}
	none := Firmware{at("none", 0), at("novars", 0)}
	half := Firmware{at("none", 0), at("vars", 8192)}
	large, small := Firmware{at("large", 1), at("largevars", 8192)}, Firmware{at("small", 1), at("smallvars", 4096)}
	for _, c := range []struct {
		among []Firmware
		size  int64
		want  string // file of the code, or of the error
	}{
		{[]Firmware{none, half, large, small}, 0, large.Code},
		{[]Firmware{none, half, large, small}, 4096, small.Code},
		{[]Firmware{large, small}, 12288, "does not fit the VM's variables, which have 12288 bytes"},
		{[]Firmware{none, half}, 0, "apt install --no-remove ovmf"},
	} {
		f, err := findFirmware(c.among, c.size)
		if err == nil && f.Code != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("size %d: %+v, %v, want %s", c.size, f, err, c.want)
		}
	}
}

// TestMachineArgs: CDs and UEFI firmware change nothing else of a VM's hardware, and nothing at all
// where there are none.
func TestMachineArgs(t *testing.T) {
	plain := QEMUConfig{Name: "x", Accel: TCG, Machine: "pc", CPU: "qemu64", Memory: 64 << 20, SMP: 1, RunDir: "/run/x", Screen: true, Args: []string{"-device", "virtio-rng-pci"}}
	was := plain.args(false)
	if text := strings.Join(was, " "); strings.Contains(text, "pflash") || strings.Contains(strings.Replace(text, "-global virtio-scsi-pci.ioeventfd=off", "", 1), "scsi") {
		t.Errorf("a guest without has %s", text)
	}
	full := plain
	full.CDROMs, full.Firmware = []string{`/d/a,"b".iso`}, &Firmware{Code: "/f/code.fd", Variables: "/f/vars.fd"}
	var added []string
	rest := slices.DeleteFunc(slices.Clone(full.args(true)), func(a string) bool {
		if !slices.Contains(was, a) {
			added = append(added, a)
			return true
		}
		return false
	})
	want := []string{
		"pc,accel=tcg,pflash0=colod-firmware,pflash1=colod-variables",
		`{"driver":"raw","node-name":"colod-firmware","read-only":true,"file":{"driver":"file","read-only":true,"filename":"/f/code.fd"}}`,
		`{"driver":"raw","node-name":"colod-variables","cache":{"no-flush":true},"file":{"driver":"file","cache":{"no-flush":true},"filename":"/f/vars.fd"}}`,
		"virtio-scsi-pci,id=cdroms,addr=0x1e,num_queues=1,use-disabled-flag=off,packed=on",
		`{"driver":"raw","node-name":"colod-cdrom0","read-only":true,"file":{"driver":"file","filename":"/d/a,\"b\".iso","read-only":true,"locking":"off"}}`,
		"scsi-cd,id=cdrom0,bus=cdroms.0,scsi-id=0,drive=colod-cdrom0",
	}
	added = slices.DeleteFunc(added, func(a string) bool { return a == "-blockdev" || a == "-incoming" || a == "defer" })
	if !slices.Equal(added, want) {
		t.Errorf("added:\n%s\nwant:\n%s", strings.Join(added, "\n"), strings.Join(want, "\n"))
	}
	if last := slices.Index(rest, "VGA"); last < 0 || rest[0] != was[0] {
		t.Errorf("the rest is %q", rest)
	}
	if text := strings.Join(full.args(false), " "); strings.Contains(text, "no-flush") {
		t.Error("the primary's variables are not flushed")
	}
}
