package config

import (
	"encoding/json"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// TestWritableDisksInArguments: what the VM writes has to be in disks, or it has other data after a
// takeover.
func TestWritableDisksInArguments(t *testing.T) {
	const disks = "; remove it and add disks: [{path: /d/a, format: "
	for _, c := range []struct {
		args []string
		want string // "" if it passes
	}{
		{[]string{"-drive", "file=/d/a,format=raw,if=virtio"}, `x.yaml:10:85: pairs[0].vm.args[0]: -drive lets the VM write to /d/a, which is not replicated: after a takeover the VM would read other data` +
			disks + "raw, size: SIZE}] to the VM's entry (qemu-img info shows format and virtual size); if the VM only reads it, add readonly=on"},
		{[]string{"-rtc", "base=utc", "-drive", "file=/d/a"}, "args[2]: -drive lets the VM write to /d/a"},
		{[]string{"-drive", "file.driver=file,file.filename=/d/a,driver=qcow2"}, disks + "qcow2,"},
		{[]string{"-drive", "file=/d/a,,b,snapshot=on"}, "write to /d/a,b,"},
		{[]string{"-hda", "/d/a"}, "args[0]: -hda lets the VM write to /d/a"},
		{[]string{"--hdb", "/d/a"}, "only reads it, use -drive with file=/d/a,readonly=on"},
		{[]string{"-fda", "/d/a"}, "-fda lets"},
		{[]string{"-drive", "file=/d/a,if=none,id=x", "-device", "virtio-blk-pci,drive=x"}, "args[0]: -drive lets the VM write to /d/a"},
		{[]string{"-device", `{"driver":"virtio-blk-pci","drive":"x"}`, "-drive", "file=/d/a,if=none,id=x"}, "args[2]: -drive lets"},
		{[]string{"-blockdev", "driver=file,node-name=f,filename=/d/a", "-blockdev", "qcow2,node-name=q,file=f", "-device", "scsi-hd,drive=q"}, "args[2]: -blockdev lets the VM write to /d/a"},
		{[]string{"-blockdev", `{"driver":"raw","node-name":"r","file":{"driver":"host_device","filename":"/dev/sdb"}}`, "-device", "virtio-blk-pci,drive=r"}, "only reads it, add read-only=on"},
		{[]string{"-drive", "if=pflash,format=raw,file=VARS.fd"}, "write to VARS.fd, which is not replicated: after a takeover the VM would read other data; remove the firmware's arguments and set firmware: uefi and nvram: VARS.fd"},
		{[]string{"-pflash", "VARS.fd"}, "set firmware: uefi and nvram: VARS.fd"},
		{[]string{"-device", "vhost-user-blk-pci,chardev=c"}, "-device lets the VM write to vhost-user-blk-pci"},

		{[]string{"-drive", "file=/d/a,if=virtio,readonly=on"}, ""},
		{[]string{"-drive", "file=/d/a,if=virtio,read-only=yes"}, ""},
		{[]string{"-drive", "file=/d/a,if=virtio,readonly"}, ""},
		{[]string{"-drive", "file=seed.iso,media=cdrom", "-cdrom", "/d/b"}, ""},
		{[]string{"-drive", "if=pflash,readonly=on,file=CODE.fd"}, ""},
		{[]string{"-drive", "if=floppy"}, ""},
		{[]string{"-drive", "file=/d/a,if=none,id=x"}, ""}, // no device has it
		{[]string{"-drive", "file=/d/a,if=none,id=x", "-device", "ide-cd,drive=x"}, ""},
		{[]string{"-drive", "file=fat:/d,if=virtio"}, ""},
		{[]string{"-drive", "file=null-co://,if=virtio"}, ""},
		{[]string{"-blockdev", `{"driver":"qcow2","node-name":"r","read-only":true,"file":{"driver":"file","filename":"/d/a"}}`, "-device", "virtio-blk-pci,drive=r"}, ""},
		{[]string{"-device", "virtio-rng-pci", "-name", "-hda"}, ""},
		{[]string{"-hda"}, ""}, // QEMU says what is missing
	} {
		args, err := json.Marshal(c.args)
		must.OK(t, err)
		got := warned(t, change(t, good, "[-rtc, base=utc]", string(args), "path: /var/lib/colod/arbiter", "path: /var/lib/colod/arbiter, shared: true"))
		if (c.want == "") != (got == "") || !strings.Contains(got, c.want) || strings.Count(got, "\n") > 0 {
			t.Errorf("%q:\n%s\nwant\n%s", c.args, got, c.want)
		}
	}
	got := warned(t, change(t, good, "[-rtc, base=utc]", `[-blockdev, "file,node-name=v,filename=VARS.fd"], machine: "q35,pflash1=v"`, "path: /var/lib/colod/arbiter", "path: /var/lib/colod/arbiter, shared: true"))
	if !strings.Contains(got, "-blockdev lets the VM write to VARS.fd") || !strings.Contains(got, "firmware: uefi") {
		t.Errorf("flash of the machine: %q", got)
	}
}
