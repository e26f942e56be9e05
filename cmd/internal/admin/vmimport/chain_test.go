package vmimport

import (
	"os/exec"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestDomainAndHeadersMustAgree: libvirt follows the domain, and the copy follows the headers.
func TestDomainAndHeadersMustAgree(t *testing.T) {
	need.QEMU(t)
	dir := t.TempDir()
	create := exec.Command("sh", "-ec", `new() { qemu-img create -q -f qcow2 "$@" 1M; }
		new base.qcow2; new other.qcow2; ln -s base.qcow2 link.qcow2; new -b base.qcow2 -F qcow2 mid.qcow2; new -b mid.qcow2 -F qcow2 top.qcow2
		new -o data_file=$PWD/data.raw split.qcow2`)
	create.Dir = dir
	if out, err := create.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	base := func(name, format, below string) string {
		return "<backingStore type='file'><format type='" + format + "'/><source file='DIR/" + name + ".qcow2'/>" + below + "</backingStore>"
	}
	data := func(name string) string {
		return "<dataStore type='file'><format type='raw'/><source file='DIR/" + name + "'/></dataStore>"
	}
	const end, slice = "<backingStore/>", "<slices><slice type='storage' offset='512' size='4096'/></slices>"
	for _, c := range []struct{ image, inSource, bases, want string }{
		{"top", "", "", ""},
		{"base", "", end, ""},
		{"top", "", base("mid", "qcow2", ""), ""},
		{"top", "", base("mid", "qcow2", base("link", "qcow2", end)), ""},
		{"split", data("data.raw"), end, ""},
		{"other", "", base("base", "qcow2", end), "rebase -u -f qcow2 -F qcow2 -b DIR/base.qcow2 DIR/other.qcow2"},
		{"mid", "", base("other", "qcow2", end), "its header names DIR/base.qcow2"},
		{"mid", "", base("base", "raw", end), "the base DIR/base.qcow2 (raw)"},
		{"mid", "", end, "-b '' DIR/mid.qcow2"},
		{"top", "", base("mid", "qcow2", end), "-b '' DIR/mid.qcow2"},
		{"top", "", base("mid", "qcow2", base("other", "qcow2", end)), "-b DIR/other.qcow2 DIR/mid.qcow2"},
		{"split", data("other.qcow2"), "", "the data file DIR/other.qcow2"},
		{"base", slice, "", "only a part"},
		{"mid", "", strings.Replace(base("base", "qcow2", end), ".qcow2'/>", ".qcow2'>"+slice+"</source>", 1), "only a part"},
		{"mid", "", "<backingStore type='volume'><source pool='p' volume='v'/></backingStore>", "neither a file nor"},
	} {
		for _, device := range []string{"disk", "cdrom"} {
			if device == "cdrom" && c.want == "" { // these images are no CDs
				continue
			}
			m, err := FromDomain([]byte(strings.ReplaceAll(`<domain type='kvm'><name>a</name><memory>65536</memory><os><type>hvm</type></os><devices>
				<disk type='file'><driver type='qcow2'/><source file='DIR/base.qcow2'/><target dev='vda'/></disk>
				<disk type='file' device='`+device+`'><driver type='qcow2'/><source file='DIR/`+c.image+`.qcow2'>`+c.inSource+`</source>`+c.bases+`<target dev='vdb'/></disk>
				<interface type='bridge'><source bridge='br0'/></interface></devices></domain>`, "DIR", dir)))
			if err == nil && device == "cdrom" {
				err = m.fillCD(t.Context(), &m.CDROMs[0])
			} else if err == nil {
				err = m.fillDisk(t.Context(), &m.Disks[1])
			}
			if want := strings.ReplaceAll(c.want, "DIR", dir); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%s %v: %v", device, c, err)
			}
		}
	}
}

// TestVariablesInSourceElement has the form in which virsh dumpxml writes an nvram with a type.
func TestVariablesInSourceElement(t *testing.T) {
	m, err := FromDomain([]byte(strings.Replace(domain, "</os>", "<nvram type='file'>\n  <source file='/d/vars.fd'/>\n</nvram></os>", 1)))
	must.OK(t, err)
	if len(m.NVRAM) != 1 || m.NVRAM[0].Source != "/d/vars.fd" {
		t.Errorf("%+v", m.NVRAM)
	}
}

func TestDomainOf32Bits(t *testing.T) {
	text := strings.Replace(domain, "x86_64", "i686", 1)
	_, err := FromDomain([]byte(text))
	must.OK(t, err)
	if _, err := FromDomain([]byte(strings.Replace(text, "</os>", "<nvram>/d/vars.fd</nvram></os>", 1))); err == nil || !strings.Contains(err.Error(), "BIOS") {
		t.Errorf("with UEFI: %v", err)
	}
}
