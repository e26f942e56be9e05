package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// The tests of this file run the program, with files that other tools have made.

// importDir is a directory with the files of a VM. data.raw is what the VM sees on its disk.
type importDir struct {
	*testing.T
	path string
}

func newImportDir(t *testing.T) importDir {
	t.Helper()
	t.Parallel()
	path, err := filepath.EvalSymlinks(t.TempDir())
	must.OK(t, err)
	d := importDir{t, path}
	d.write("domain.xml", strings.ReplaceAll(libvirtDomain, "DIR", path))
	d.write("100.conf", strings.ReplaceAll(proxmoxVM, "DIR", path))
	d.write("web1.vmx", vmwareVM)
	d.write("web1.ovf", appliance)
	d.sh(`truncate -s 4M data.raw; yes data | head -c 64K | dd of=data.raw bs=64K seek=16 conv=notrunc status=none`)
	return d
}

func (d importDir) write(name, text string) {
	d.Helper()
	must.OK(d, os.WriteFile(filepath.Join(d.path, name), []byte(text), 0o600))
}

// command runs a script of bash. In it, import is colod import with hosts, bridge and directory,
// and disk FORMAT FILE [OPTION...] converts data.raw.
func (d importDir) command(ctx context.Context, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "bash", "-euc", `PATH=$PWD/bin:$PATH
place=(--config none --socket none --node a=198.51.100.1 --node b=198.51.100.2 --bridge br0 --to to)
import() { colod import "$@" "${place[@]}"; }
disk() { qemu-img convert -f raw -O "$1" "${@:3}" data.raw "$2"; }
`+script)
	cmd.Dir = d.path
	return cmd
}

func (d importDir) sh(script string) string {
	d.Helper()
	out, err := d.command(d.Context(), script).CombinedOutput()
	if err != nil {
		d.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

func (d importDir) expect(out string, want ...string) {
	d.Helper()
	for _, w := range want {
		if !strings.Contains(out, w) {
			d.Errorf("%q is missing in:\n%s", w, out)
		}
	}
}

// refuses runs an import that must fail with this cause, and leave no file.
func (d importDir) refuses(script, cause string) {
	d.Helper()
	out, err := d.command(d.Context(), script).CombinedOutput()
	if err == nil {
		d.Errorf("%s: exit status 0", script)
	}
	d.expect(string(out), cause)
	if left, _ := filepath.Glob(filepath.Join(d.path, "to", "*")); len(left) > 0 {
		d.Errorf("%s has left %q", script, left)
	}
}

const libvirtDomain = `<domain type='kvm'><name>web1</name><memory unit='MiB'>768</memory>
<os><type arch='x86_64' machine='pc'>hvm</type></os><devices>
<disk type='file' device='disk'><driver name='qemu' type='raw'/><source file='DIR/data.raw'/><target dev='vda' bus='virtio'/></disk>
<interface type='bridge'><mac address='52:54:00:00:00:07'/><source bridge='br0'/></interface>
</devices></domain>
`

const proxmoxVM = `name: web1
memory: 768
scsi0: DIR/data.raw,size=4M
net0: virtio=52:54:00:00:00:07,bridge=vmbr0
`

const vmwareVM = `.encoding = "UTF-8"
config.version = "8"
virtualHW.version = "19"
displayName = "web1"
memSize = "768"
scsi0.present = "TRUE"
scsi0:0.present = "TRUE"
scsi0:0.fileName = "web1.vmdk"
ethernet0.present = "TRUE"
ethernet0.generatedAddress = "52:54:00:00:00:07"
`

const appliance = `<?xml version="1.0" encoding="UTF-8"?>
<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1">
<References><File id="f" href="web1.vmdk"/></References>
<DiskSection><Disk diskId="d" fileRef="f" capacity="4194304"/></DiskSection>
<VirtualSystem id="web1"><VirtualHardwareSection>
<Item><InstanceID>1</InstanceID><ResourceType>4</ResourceType><VirtualQuantity>768</VirtualQuantity></Item>
<Item><InstanceID>2</InstanceID><ResourceType>17</ResourceType><HostResource>ovf:/disk/d</HostResource></Item>
<Item><InstanceID>3</InstanceID><ResourceType>10</ResourceType><Address>52:54:00:00:00:07</Address></Item>
</VirtualHardwareSection></VirtualSystem>
</Envelope>
`

// Scripts that several tests share.
const (
	streamed   = `disk vmdk web1.vmdk -o subformat=streamOptimized; `
	flat       = `disk vmdk web1.vmdk -o subformat=monolithicFlat; `
	rawInOVF   = `cp --sparse=always data.raw web1.img; sed -i s/web1.vmdk/web1.img/ web1.ovf; `
	sameAsData = `; qemu-img compare -f raw -F qcow2 data.raw to/web1.qcow2`
	seed       = `echo '#cloud-config' >user-data; genisoimage -quiet -V cidata -J -r -o seed.iso user-data; qemu-img convert -O qcow2 seed.iso seed.qcow2; `
)

// TestImportImages: the copy of each format of image has the VM's data.
func TestImportImages(t *testing.T) {
	need.Programs(t, "qemu-img")
	t.Parallel()
	for name, script := range map[string]string{
		"raw":           `cp data.raw web1.img; import web1.img`,
		"qcow2":         `disk qcow2 web1.qcow2 -c; import web1.qcow2`,
		"qed":           `disk qed web1.qed; import web1.qed`,
		"vmdk":          `disk vmdk web1.vmdk; import web1.vmdk`,
		"flat vmdk":     flat + `import web1.vmdk 2>&1 | grep "names: $PWD/web1-flat.vmdk"`,
		"renamed vmdk":  `disk vmdk old.vmdk -o subformat=twoGbMaxExtentSparse; mv old.vmdk web1.vmdk; import web1.vmdk`,
		"vdi":           `disk vdi web1.vdi; import web1.vdi`,
		"vhd":           `disk vpc web1.vhd -o force_size=on; import web1.vhd`,
		"vhdx, --disk":  `disk vhdx web1.vhdx; disk vhdx db.vhdx; touch db_5B2E1C0A.txt; import web1.vhdx --disk db.vhdx; qemu-img compare data.raw to/web1-vdb.qcow2`,
		"overlay":       `disk qcow2 base.qcow2; qemu-img create -f qcow2 -b base.qcow2 -F qcow2 web1.qcow2; import web1.qcow2 2>&1 | grep "names: $PWD/base.qcow2"`,
		"template":      `disk qcow2 web1.qcow2; qemu-img create -f qcow2 -b web1.qcow2 -F qcow2 shop.qcow2; import web1.qcow2`,
		"vmdk snapshot": `disk vmdk web1.vmdk; qemu-img create -f vmdk -b web1.vmdk -F vmdk web1-000001.vmdk; import web1-000001.vmdk --name web1`,
		"XML in a disk": `dd if=domain.xml of=data.raw conv=notrunc; import data.raw --format raw --name web1 | grep 'memory: 1024M'`,
		"--nvram":       `yes vars | head -c 128K >vars.fd; import data.raw --name web1 --nvram vars.fd | grep 'firmware: uefi'; cmp vars.fd to/web1-vars.fd`,
	} {
		t.Run(name, func(t *testing.T) { newImportDir(t).sh(script + sameAsData) })
	}
}

// TestImportDescriptions: each kind of description gives the VM with its memory, address and data.
func TestImportDescriptions(t *testing.T) {
	need.Programs(t, "qemu-img")
	t.Parallel()
	for name, script := range map[string]string{
		"libvirt":          `import domain.xml`,
		"libvirt, stdin":   `import - <domain.xml`,
		"libvirt, pipe":    `import <(cat domain.xml)`,
		"Proxmox":          `import 100.conf`,
		"Proxmox on stdin": `import - <100.conf`,
		"VMX":              flat + `import web1.vmx`,
		"VMX, SATA and CD": streamed + `sed -i s/scsi0/sata0/ web1.vmx; echo 'ide1:0.deviceType = "cdrom-raw"' >>web1.vmx; import web1.vmx`,
		"VMX of Windows":   streamed + `sed 's/scsi0/ide0/; s/$/\r/' web1.vmx | iconv -t UTF-16 >pc.vmx; import pc.vmx`,
		"VMX, edited": streamed + `sed -i '/^scsi/s/TRUE/yes/; /^eth/s/TRUE/1/' web1.vmx
			printf 'ethernet0.address = "00:50:56:00:00:01"\nethernet0.addressType = "generated"\n' >>web1.vmx; import web1.vmx`,
		"OVF": streamed + `sha256sum --tag web1.vmdk web1.ovf >web1.mf; import web1.ovf`,
		"OVF 0.9": streamed + `sed -i 's|http:[^"]*|http://www.vmware.com/schema/ovf/1/envelope|; s|<VirtualSystem|<Content type="ovf:VirtualSystem_Type"|
			s|</VirtualSystem|</Content|; s|<\([A-Za-z]*Section\)|<Section type="ovf:\1_Type"|; s|</[A-Za-z]*Section|</Section|' web1.ovf; import web1.ovf`,
		"OVA, ustar":      streamed + `sha1sum --tag web1.vmdk >web1.mf; tar -H ustar -cf a.ova web1.{ovf,mf,vmdk}; import a.ova`,
		"OVA, v7":         streamed + `tar -H v7 -cf a.ova web1.{ovf,vmdk}; import a.ova`,
		"OVA, GNU sparse": rawInOVF + `sha256sum --tag web1.img >web1.mf; tar -H gnu --sparse -cf a.ova web1.{ovf,img,mf}; test $(stat -c %s a.ova) -lt 1000000; import a.ova`,
		"OVA, pax sparse": rawInOVF + `tar -H pax --sparse -cf a.ova web1.{img,ovf}; import a.ova`,
		"OVA, gzip in chunks": rawInOVF + `gzip <web1.img | split -b 2K -d -a 9 - web1.img.; sed -i 's/href=/compression="gzip" chunkSize="2048" &/' web1.ovf
			tar -cf a.ova web1.ovf web1.img.*; import a.ova`,
	} {
		t.Run(name, func(t *testing.T) {
			d := newImportDir(t)
			d.expect(d.sh(script+sameAsData), "name: web1", "memory: 768M", `mac: "52:54:00:00:00:07"`)
		})
	}
}

// TestImportBackups: a backup of Proxmox VE is read with each compression that vzdump offers. Only
// Proxmox VE has a program that writes the format, so the file is from writeVMA of package
// vmimport.
func TestImportBackups(t *testing.T) {
	need.Programs(t, "qemu-img")
	t.Parallel()
	backup, err := filepath.Abs("testdata/vzdump-qemu-100-2026_01_02-03_04_05.vma.zst")
	must.OK(t, err)
	for ending, program := range map[string]string{"": "cat", ".zst": "zstd", ".gz": "gzip", ".lzo": "lzop"} {
		t.Run(program, func(t *testing.T) {
			d := newImportDir(t)
			d.expect(d.sh(fmt.Sprintf(`zstd -dc %q | %s >b.vma%s; import b.vma%[3]s
				qemu-img convert to/shop.qcow2 copy; head -c 13 copy; tail -c 3 copy; head -c 8 to/shop-vars.fd`, backup, program, ending)),
				"memory: 2048M", "firmware: uefi", "the beginningendBoot0007")
		})
	}
}

// TestImportCDs: the VM gets a CD's content, whichever format its image has, and whoever names
// it.
func TestImportCDs(t *testing.T) {
	need.Programs(t, "qemu-img", "genisoimage")
	t.Parallel()
	for name, script := range map[string]string{
		"iso":   `import domain.xml --cdrom seed.iso`,
		"qcow2": `import domain.xml --cdrom seed.qcow2`,
		"libvirt": `sed -i "s|</devices>|<disk type='file' device='cdrom'><driver type='qcow2'/><source file='$PWD/seed.qcow2'/><target dev='sda'/></disk>&|" domain.xml
			import domain.xml`,
		"Proxmox": `echo "ide2: $PWD/seed.qcow2,media=cdrom,format=qcow2" >>100.conf; import 100.conf`,
	} {
		t.Run(name, func(t *testing.T) { newImportDir(t).sh(seed + script + `; cmp seed.iso to/web1-cdrom.iso`) })
	}
}

// TestImportRefused: input that would give the VM old, torn or foreign data is refused with the
// cause.
func TestImportRefused(t *testing.T) {
	need.Programs(t, "qemu-img")
	t.Parallel()
	const (
		vmdkSnapshot = `qemu-img create -q -f vmdk -b web1.vmdk -F vmdk web1-000001.vmdk; `
		linkedExtent = flat + `mkdir host; mv web1-flat.vmdk host/private; ln -s host/private web1-flat.vmdk; `
		descriptor   = `printf '# Disk DescriptorFile\nversion=1\nCID=1\nparentCID=ffffffff\ncreateType="monolithicFlat"\nRW 8192 FLAT "%s" 0\n' `
		runningQM    = `mkdir bin; printf '#!/bin/sh\necho status: running\n' >bin/qm; chmod +x bin/qm; `
	)
	for name, c := range map[string]struct{ script, cause string }{
		"VMware snapshot":      {flat + vmdkSnapshot + `import web1.vmdk --format vmdk`, "web1-000001.vmdk: delete the VM's snapshots"},
		"snapshot, by extent":  {flat + vmdkSnapshot + `import web1-flat.vmdk`, "web1-000001.vmdk: delete the VM's snapshots"},
		"snapshot, by old VMX": {flat + vmdkSnapshot + `import web1.vmx --check`, "web1-000001.vmdk: delete the VM's snapshots"},
		"snapshot, by link":    {streamed + vmdkSnapshot + `mkdir l; ln -s ../web1.vmdk l/x.vmdk; import l/x.vmdk`, "web1-000001.vmdk: delete"},
		"part of a split disk": {`qemu-img create -q -f vmdk -o subformat=twoGbMaxExtentFlat web1.vmdk 3G; import web1-f002.vmdk`, "is only a part of a disk"},
		"data of a snapshot": {flat + `qemu-img create -q -f vmdk -o subformat=twoGbMaxExtentSparse -b web1.vmdk -F vmdk web1-000001.vmdk
			import web1-000001-s001.vmdk`, "is only a part of a disk"},

		"snapshot of ESXi":      {flat + `touch web1-000002-sesparse.vmdk; import web1.vmdk`, "web1-000002-sesparse.vmdk: delete"},
		"checkpoint of --disk":  {`disk vhdx db.vhdx; touch db_5B2E1C0A-7D34-4F6B-9A11-0C3D5E7F9A21.AVHDX; import data.raw --disk db.vhdx`, "AVHDX: delete the VM's checkpoints"},
		"renamed checkpoint":    {`disk vpc db.vhd; echo '.\db.vhd' | iconv -t UTF-16LE >x.avhd; import db.vhd`, "x.avhd: delete the VM's checkpoints"},
		"libvirt snapshot":      {`disk qcow2 web1.qcow2; qemu-img create -q -f qcow2 -b web1.qcow2 -F qcow2 web1.snap1; import web1.qcow2`, "web1.snap1: import that file"},
		"VirtualBox snapshot":   {`disk vdi a.vdi; mkdir Snapshots; disk vdi Snapshots/b.vdi; dd if=a.vdi of=Snapshots/b.vdi bs=8 skip=49 seek=53 count=2 conv=notrunc; import a.vdi`, "Snapshots/b.vdi: delete"},
		"running in Proxmox VE": {runningQM + `import 100.conf`, "qm shutdown 100"},
		"hibernated":            {`echo 'vmstate: local:100/vm-100-state.raw' >>100.conf; import 100.conf`, "resume it, and shut it down"},
		"running in VMware":     {streamed + `mkdir web1.vmdk.lck; import web1.vmx`, "VMware has locked it"},
		"suspended in VMware":   {streamed + `echo 'checkpoint.vmState = "web1.vmss"' >>web1.vmx; import web1.vmx`, "it is suspended"},
		"extent being written":  {flat + `exec 7>>web1-flat.vmdk; import web1.vmx 7>&-; exit`, "(bash) has it open for writing"},
		"linked extent, VMX":    {linkedExtent + `import web1.vmx`, "host/private, which is no .vmdk file in its directory"},
		"linked extent, OVF":    {linkedExtent + `import web1.ovf`, "host/private, which is no .vmdk file in its directory"},
		"linked extent, image":  {linkedExtent + `import web1.vmdk`, "would get to the VM's disk"},
		"descriptor in a disk":  {`cp data.raw web-db.img; ` + descriptor + `web-db.img >web.img; truncate -s 512K web.img; import web.img`, "web-db.img; if that is right"},
		"descriptor in extent":  {streamed + descriptor + `web1.vmdk >db-flat.vmdk; import db-flat.vmdk`, "web1.vmdk; if that is right"},
		"descriptor in an OVA":  {descriptor + `/usr/bin/bash >web1.vmdk; tar -cf a.ova web1.{ovf,vmdk}; import a.ova`, "has its data in other files"},
		"descriptor, gzip": {descriptor + `/usr/bin/bash | gzip >web1.vmdk; sed -i 's/href=/compression="gzip" &/' web1.ovf; import web1.ovf`,
			"has its data in other files"},
		"descriptor in a sparse header": {`qemu-img create -q -f vmdk web1.vmdk 0; ` + descriptor + `/usr/bin/bash | dd of=web1.vmdk bs=512 seek=1 iflag=fullblock conv=notrunc,sync
			tar -cf a.ova web1.{ovf,vmdk}; import a.ova`, "has its data in other files"},
		"base elsewhere, behind a base beside it": {`mkdir vm; qemu-img create -q -f qcow2 -b ../data.raw -F raw vm/base.qcow2
			qemu-img create -q -f qcow2 -b base.qcow2 -F qcow2 vm/web1.qcow2; import vm/web1.qcow2`, "data.raw; if that is right"},
		"CD with a backing file": {`qemu-img create -q -f qcow2 -b data.raw -F raw seed.iso; import domain.xml --cdrom seed.iso`, "would get to the VM's disk"},
		"text as a CD":           {`printf '#cloud-config\r\n' >user-data; import domain.xml --cdrom user-data`, "cloud-localds"},
		"web page in a domain's drive": {`echo '<html>' >page.iso; sed -i "s|</devices>|<disk type='file' device='cdrom'><driver type='raw'/><source file='$PWD/page.iso'/><target dev='sda'/></disk>&|" domain.xml
			import domain.xml`, "is a web page"},
		"disk in qcow2 as a CD": {`printf '\x55\xaa' | dd of=d.raw bs=1 seek=510; truncate -s 2M d.raw; qemu-img convert -O qcow2 d.raw d.qcow2
			import domain.xml --cdrom d.qcow2`, "image of a disk"},
		"container":     {`printf 'arch: amd64\nmemory: 512\nostype: debian\nrootfs: local:1\n' >100.conf; import 100.conf`, "this is a container"},
		"compressed CD": {seed + `gzip seed.iso; import domain.xml --cdrom seed.iso.gz`, "unpack it first (gunzip"},
		"larger than declared": {`head -c 40M /dev/zero | gzip -1 >web1.vmdk; sed -i 's/href=/compression="gzip" &/' web1.ovf; import web1.ovf`,
			"more than 37 MiB, which is too much for the capacity"},
		"sparse, larger than declared": {`truncate -s 1T web1.vmdk; tar --sparse -cf a.ova web1.{ovf,vmdk}; import a.ova`, "too much for the capacity"},
		"raw disk cut off":             {rawInOVF + `truncate -s 2M web1.img; sed -i 's/href=/size="4194304" &/' web1.ovf; import web1.ovf`, "is incomplete"},
		"checksum of OpenSSL 3":        {streamed + `printf '\xef\xbb\xbfSHA2-256(web1.vmdk)= 00\r\n' >web1.mf; import web1.ovf`, "is damaged: its checksum"},
		"many items":                   {`sed -i "5r "<(yes '<Item/>' | head -n 400000) web1.ovf; import web1.ovf`, "more than 10000 pieces of hardware"},
		"VMX on stdin":                 {`import - <web1.vmx`, "name the file itself"},
	} {
		t.Run(name, func(t *testing.T) { newImportDir(t).refuses(c.script, c.cause) })
	}
}

// TestImportOfVMWithoutLocks: the QEMU of Proxmox VE does not lock its images. Its VM can be looked
// at while it runs, and is imported once it is off.
func TestImportOfVMWithoutLocks(t *testing.T) {
	need.QEMU(t)
	d := newImportDir(t)
	vm := d.command(t.Context(), `exec qemu-system-x86_64 -S -m 16 -nodefaults -display none -qmp stdio \
		-drive if=virtio,format=raw,file.filename=data.raw,file.locking=off`)
	vm.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	monitor, err := vm.StdinPipe()
	must.OK(t, err)
	answers, err := vm.StdoutPipe()
	must.OK(t, errors.Join(err, vm.Start()))
	fmt.Fprintln(monitor, `{"execute": "qmp_capabilities"}`)
	for word := ""; !strings.Contains(word, "return"); { // QEMU answers once its images are open
		_, err := fmt.Fscan(answers, &word)
		must.OK(t, err)
	}
	d.refuses(`import 100.conf`, "a running VM uses it: shut that VM down first")
	d.refuses(`ln data.raw other.img; import other.img`, "a running VM uses it")
	d.sh(`import 100.conf --check`)
	fmt.Fprintln(monitor, `{"execute": "quit"}`)
	must.OK(t, vm.Wait())
	d.sh(`import 100.conf` + sameAsData)
}

// TestImportInterrupted: a signal ends an import that waits for its input.
func TestImportInterrupted(t *testing.T) {
	d := newImportDir(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := d.command(ctx, `exec colod import - "${place[@]}"`)
	var out strings.Builder
	cmd.Stderr = &out
	in, err := cmd.StdinPipe()
	must.OK(t, errors.Join(err, cmd.Start()))
	_, err = in.Write(make([]byte, 1<<20)) // more than a pipe holds, so the import has begun to read
	must.OK(t, errors.Join(err, cmd.Process.Signal(syscall.SIGTERM)))
	if err := cmd.Wait(); err == nil || ctx.Err() != nil {
		t.Errorf("%v, %v", err, ctx.Err())
	}
	d.expect(out.String(), "interrupted")
}

// TestImportKeepsShield: only its own flag lets an import drop the VM's packet filter.
func TestImportKeepsShield(t *testing.T) {
	need.QEMU(t)
	d := newImportDir(t)
	d.sh(`sed -i "s|</interface>|<filterref filter='only-port-443'/>&|" domain.xml`)
	d.refuses(`import domain.xml --yes`, "add --allow-exposure")
	d.expect(d.sh(`import domain.xml --allow-exposure`), "the filter only-port-443 of the network card is not carried over", "bridge: br0")
}
