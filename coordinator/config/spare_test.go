package config

import (
	"bytes"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// TestVMTellsNoSecrets: the description that etcd holds has no fencing command and no value of
// the environment, and a stored one that has a fencing command still opens.
func TestVMTellsNoSecrets(t *testing.T) {
	text := strings.Replace(good, "pairs:", "fencing: {command: [/sbin/fence, -p, hunter2]}\npairs:", 1)
	c, err := Parse("x.yaml", []byte(text))
	must.OK(t, err)
	p := &c.Pairs[0]
	p.VM.Env = map[string]string{"PASSWORD": "hunter3"}
	b, err := EncodePair(p)
	must.OK(t, err)
	if bytes.Contains(b, []byte("hunter")) || bytes.Contains(b, []byte("fence")) || !bytes.Contains(b, []byte("PASSWORD")) {
		t.Errorf("another node is told %s", b)
	}
	if !p.Fencing.Used() || p.VM.Env["PASSWORD"] != "hunter3" {
		t.Errorf("the node's own description has changed: %+v", p)
	}
	older := bytes.Replace(b, []byte(`"hold":`), []byte(`"fencing":{"command":["/sbin/fence","-p","hunter2"],"required":false,"timeout":"30s"},"hold":`), 1)
	for _, told := range [][]byte{b, older} {
		if _, err := DecodePair("etcd", told, "br7", "colod1"); err != nil {
			t.Errorf("%v: %s", err, told)
		}
	}
}

// TestForeignFile: arguments from another host reach no file but images, however the file is
// written; the arguments of ordinary VMs are accepted.
func TestForeignFile(t *testing.T) {
	for _, args := range [][]string{
		{"-rtc", "base=utc"},
		{"-option-rom", "/usr/lib/ipxe/qemu/efi-virtio.rom", "-cdrom", "/var/lib/colod/images/tools.iso"},
		{"-device", "virtio-rng-pci,rng=r", "-object", "rng-random,id=r,filename=/dev/urandom"},
		{"-drive", "file=/var/lib/colod-images/iso/tools.iso,media=cdrom"},
		{"-smbios", "type=1,serial=ds=nocloud-net;s=http://192.0.2.1:8000/"},
		{"-uuid", "4dea22b3-1d52-d8f3-2516-782e98ab3fa0", "-fw_cfg", "name=opt/org.example/key,string=v"},
	} {
		if file := (&Pair{VM: VM{Args: args}}).ForeignFile(); file != "" {
			t.Errorf("%q: refused because of %s", args, file)
		}
	}
	for _, arg := range []string{
		"file=/etc/colod/a.key", "/etc/shadow", "file=/var/lib/colod-images/../colod/disks/web/x", "file=../../web/qmp.sock", "fat:/etc",
		`json:{"filename":"\u002fetc/shadow"}`, "nbd+unix:///?socket=%2Frun%2Fx", "/var/lib/colod-images-of-others/x", "file=http:///etc/shadow,x=/etc",
		"file=/var/lib/colod-images/a,,/../../b",
	} {
		if file := (&Pair{VM: VM{Args: []string{"-drive", arg}}}).ForeignFile(); file == "" {
			t.Errorf("%s is taken", arg)
		}
		if file := (&Pair{VM: VM{Args: []string{"-name", "-append", arg}}}).ForeignFile(); file == "" {
			t.Errorf("%s is taken as a disk behind the name -append", arg)
		}
	}
}

// TestMakeOwn: what another host has written decides neither which program runs on a spare host,
// nor in which environment, nor what it reads.
func TestMakeOwn(t *testing.T) {
	c := &Config{RunDir: "/run/colod", StateDir: "/var/lib/colod", Spare: Spare{QEMU: "/opt/qemu", Env: map[string]string{"OWN": "1"}}, Pairs: []Pair{{
		Name: "db", VM: VM{Kernel: "/boot/vmlinuz"}, Disks: []Disk{{Path: "/var/lib/colod-images/db.qcow2"}, {Path: "/srv/shared.img", Kind: "shared"}},
		CDROMs: []string{"/srv/tools.iso"},
	}}}
	ordinary := func() *Pair {
		return &Pair{VM: VM{QEMU: "/tmp/theirs", Kernel: "/boot/vmlinuz"}, Disks: []Disk{{Path: "/srv/vm/web.qcow2"}, {Path: "/dev/vg/web"}, {Path: "/var/lib/colod/images/old.img"}}}
	}
	p := ordinary()
	p.VM.Env = map[string]string{"OWN": ""}
	p.CDROMs, p.VM.Reach, c.Accept.Values = []string{"/srv/tools.iso"}, []string{"network"}, []string{"network"}
	if err := c.MakeOwn(p); err != nil || p.VM.QEMU != "/opt/qemu" || p.VM.Env["OWN"] != "1" {
		t.Errorf("%v: %+v", err, p.VM)
	}
	for want, change := range map[string]func(*Pair){
		"vm.env has LD_PRELOAD":                            func(p *Pair) { p.VM.Env = map[string]string{"LD_PRELOAD": "/tmp/x.so"} },
		`vm.args: "-kernel /etc/shadow"`:                   func(p *Pair) { p.VM.Args = []string{"-kernel", "/etc/shadow"} },
		"/etc/colod/a.key":                                 func(p *Pair) { p.CDROMs = []string{"/etc/colod/a.key"} },
		`/disks/x" is not for VMs`:                         func(p *Pair) { p.Disks[0].Path = "/var/lib/colod/images/../disks/x" },
		`vm.machine: "pc,kernel=/srv/x"`:                   func(p *Pair) { p.VM.Machine = "pc,kernel=/srv/x" },
		`vm.reach: "everything"`:                           func(p *Pair) { p.VM.Reach = []string{"everything"} },
		`vm.reach: "/home"`:                                func(p *Pair) { p.VM.Reach = []string{"/home"} },
		`/var/lib/colod-images/db.qcow2" belongs to VM db`: func(p *Pair) { p.Disks[0].Path = "/var/lib/colod-images/db.qcow2" },
		`db.qcow2" belongs`:                                func(p *Pair) { p.CDROMs = []string{"/var/lib/colod-images/../colod-images/db.qcow2"} },
		"-virtfs local":                                    func(p *Pair) { p.VM.Args = []string{"-virtfs", "local,path=/var/lib/colod-images"} },
		`/srv/shared.img" belongs`:                         func(p *Pair) { p.Disks[0].Path = "/srv/shared.img" },
		`/srv/tools.iso" belongs`:                          func(p *Pair) { p.Disks[0].Path = "/srv/tools.iso" },
		"/run/colod/vm/web2/console.log":                   func(p *Pair) { p.VM.Initrd = "/run/colod/vm/web2/console.log" },
	} {
		p := ordinary()
		if change(p); c.MakeOwn(p) == nil || !strings.Contains(c.MakeOwn(p).Error(), want) {
			t.Errorf("%v, want %q", c.MakeOwn(p), want)
		}
	}
}
