package policy_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/coordinator/config/policy"
	"colod/internal/test/must"
)

func check(file policy.Values, way policy.Way, given policy.Values, others ...policy.Values) policy.Refusals {
	return policy.Check(file, way, given, policy.Values{}, others)
}

func list(items ...string) string {
	text, _ := json.Marshal(items)
	return string(text)
}

// TestOneRowForEachKey: the table has the keys of package config, and no others. The compiler
// refuses a second row for a key.
func TestOneRowForEachKey(t *testing.T) {
	p := &config.Pair{Disks: make([]config.Disk, 2), Networks: make([]config.Network, 2)}
	unused := policy.ListRows()
	for _, values := range []policy.Values{p.ListValues(), new(config.Config).ListValues(), {"api.tokens.alice": ""}} {
		for key := range values {
			row := policy.NormalizeKey(key)
			if !policy.ListRows()[row] {
				t.Errorf("%s has no row in the table rules", key)
			}
			delete(unused, row)
		}
	}
	for row := range unused {
		t.Errorf("the table rules has a row for %s, which is no key", row)
	}
}

// TestEveryKey: somebody has decided for each key by which ways it may come, and others are
// refused.
func TestEveryKey(t *testing.T) {
	p := &config.Pair{Disks: make([]config.Disk, 2), Networks: make([]config.Network, 2)}
	for key := range p.ListValues() {
		if e := policy.FindEffect(key); e.When == "" || (e.When == policy.AtOnce) != (e.Why == "") {
			t.Errorf("%s needs an effect in the table rules, with a reason unless it is in force at once", key)
		}
	}
	for key := range new(config.Config).ListValues() {
		ofSite := strings.HasPrefix(key, "notify.") || strings.HasPrefix(key, "backup.") || key == "api.listen" || key == "copy_rate"
		if ofSite != policy.IsOfSite(key) {
			t.Errorf("%s belongs to the site: %v", key, !ofSite)
		}
		if ofSite && policy.FindEffect(key).When != policy.AtOnce {
			t.Errorf("%s is not in force at once", key)
		}
		if !ofSite && policy.Allows(policy.Setting|policy.Operator|policy.Description, key) {
			t.Errorf("%s of a host can come from elsewhere", key)
		}
	}
	for _, key := range []string{"vm.new", "disks[0].new", "notify.new", "vm.qemu", "vm.env", "fencing.command", "notify.command", "accept.values"} {
		for _, way := range []policy.Way{policy.Description, policy.Setting, policy.Operator} {
			refused := check(policy.Values{"accept.values": list("x")}, way, policy.Values{key: "x"})
			if len(refused) != 1 {
				t.Errorf("%s by way %d: %v", key, way, refused)
			}
		}
	}
}

var ordinaryArgs = []string{
	"-uuid 4dea22b3-1d52-d8f3-2516-782e98ab3fa0 -rtc base=localtime -device virtio-rng-pci",
	"--device virtio-tablet-pci,addr=0x9 -usb -device usb-tablet -no-hpet -boot menu=on,splash-time=500 -k de",
	"-smbios type=1,manufacturer=A,,B,serial=ds=nocloud-net;s=http://192.0.2.1:8000/ -smbios type=0,date=01/02/2020",
	"-object rng-random,id=r,filename=/dev/urandom -global ICH9-LPC.disable_s3=1 -global driver=kvm-pit,property=lost_tick_policy,value=delay",
	"-drive file=/var/lib/colod-images/a,,b.iso,media=cdrom -cdrom /var/lib/vz/template/iso/x.iso -bios /usr/share/seabios/bios.bin",
	"-chardev socket,id=a,path=/var/lib/colod-images/web.sock,server=on,wait=off -device virtserialport,chardev=a,name=org.qemu.guest_agent.0",
	`-device {"driver":"vmgenid","guid":"auto"} -fw_cfg name=opt/org.example/key,string=v -acpitable file=/var/lib/colod-images/slic.bin`,
}

var harmfulArgs = []string{
	"-chardev file,id=x,path=/var/lib/colod-images/x", "-chardev null,id=x,logfile=x", "-chardev null,id=x,backend=file,path=x",
	"-chardev socket,id=x,path=/var/lib/colod-images/web.qcow2,server=on", "-chardev socket,id=x,path=/var/lib/colod-images/x.sock",
	"-chardev socket,id=x,host=0.0.0.0,port=1,server=on", "-serial file:x", "-monitor tcp::1,server", "-vnc :1", "-gdb tcp::1", "-s",
	"-plugin /usr/lib/x.so", "-readconfig /var/lib/colod-images/x", "-D x", "-trace file=x", "-sandbox off", "-set drive.x.file=x", "-L /usr/share",
	"-object filter-dump,id=x,file=x", "-object memory-backend-file,id=x,mem-path=/var/lib/colod-images/x", "-object rng-random,id=r,filename=x",
	"-drive file=/var/lib/colod-images/x", "-drive file=/var/lib/colod-images/x,readonly=on,readonly=off", "-drive file=nbd://h/x,readonly=on",
	"-drive file=/var/lib/colod-images/x,readonly=on,format=vmdk", "-drive file.filename=/srv/x,readonly=on", "-blockdev file,filename=x",
	"-device loader,file=x", "-device usb-kbd,pcap=x", "-device VGA,romfile=/srv/x", "-device VGA,driver=vfio-pci", "-device VGA,serial=/srv/x",
	`-device {"driver":"VGA","romfile":"\u002fsrv/x"}`, "-global usb-kbd.pcap=x", "-global driver=usb-kbd,property=pcap,value=x",
	"-smbios file=/srv/x", "-smbios type=11,path=/srv/x", "-smbios type=1,serial=/srv/x", "-fw_cfg name=opt/x,file=/srv/x", "-boot splash=/srv/x",
	"-acpitable file=/usr/share/x:/srv/x", "-k ../../srv/x", "x.img", "-usb x.img", "-name -usb x.img", "-uuid", "-hda /var/lib/colod-images/x",
}

func TestArgs(t *testing.T) {
	for _, args := range ordinaryArgs {
		if refused := check(nil, policy.Description, policy.Values{"vm.args": list(strings.Fields(args)...)}); refused != nil {
			t.Errorf("%s: %v", args, refused)
		}
	}
	for _, args := range harmfulArgs {
		given := policy.Values{"vm.args": list(strings.Fields(args)...)}
		refused := check(nil, policy.Description, given)
		if refused == nil {
			t.Errorf("%s is taken", args)
			continue
		}
		var values []string
		for _, r := range refused {
			values = append(values, r.Value)
		}
		if again := check(policy.Values{"accept.values": list(values...)}, policy.Description, given); again != nil {
			t.Errorf("%s: the advice does not help: %v", args, again)
		}
	}
	for key, value := range map[string]string{
		"vm.machine": "pc,dumpdtb=x", "vm.cpu": "max,x=/srv/x", "vm.reach": list("network"), "vm.agent": "/run/other.sock", "vm.args": list("-uuid 1"),
	} {
		if check(nil, policy.Description, policy.Values{key: value}) == nil {
			t.Errorf("%s=%s is taken", key, value)
		}
	}
	own := policy.Values{"vm.args": list("-chardev", "socket,id=a,path=/srv/a,server=on")}
	given := policy.Values{"vm.args": list("-chardev", "socket,id=a,path=/srv/a,server=on", "-usb"), "vm.agent": "/srv/a"}
	if refused := policy.Check[policy.Values](policy.Values{}, policy.Setting, given, own, nil); refused != nil {
		t.Errorf("an addition to the host's own arguments: %v", refused)
	}
}

func TestFiles(t *testing.T) {
	dir := t.TempDir()
	for _, d := range []string{"state", "iso", "big", "media"} {
		must.OK(t, os.Mkdir(filepath.Join(dir, d), 0o700))
	}
	for link, target := range map[string]string{
		"state/images": "../big", "big/key.iso": "../a.key", "big/db.iso": "db.qcow2", "iso/key.iso": "../a.key", "iso/up": "..",
		"vmlinuz": "a.key", "site.qcow2": "state/x.qcow2", "backups": "/etc", "big/tools.iso": "../iso/tools.iso",
	} {
		must.OK(t, os.Symlink(target, filepath.Join(dir, link)))
	}
	file := policy.Values{"state_dir": dir + "/state", "accept.files": list(dir + "/media")}
	db := policy.Values{"name": "db", "disks[0].path": dir + "/state/images/db.qcow2"}
	for _, c := range []struct {
		key   string
		taken bool
		paths string
	}{
		{"cdroms", true, "state/images/seed big/tools.iso iso/x.ISO media/any"},
		{"cdroms", false, "a.key x.iso iso/notes big/key.iso iso/key.iso iso/up/x.iso big/db.iso big big/db.qcow2.snapshots/x big/db.qcow2.undamaged state/iso/x.iso"},
		{"vm.initrd", true, "initrd.img-6.1 big/any"},
		{"vm.initrd", false, "vmlinuz a.key"},
		{"disks[0].path", true, "web.qcow2 big/web"},
		{"disks[0].path", false, "site.qcow2 a.key big/db.iso big/db.qcow2.snapshots/x.qcow2"},
		{"vm.nvram", true, "web-vars.fd"},
		{"vm.nvram", false, "a.key"},
		{"backup.to", true, "media"},
		{"backup.to", true, "backups/cron.d"}, // the daemon does not look there
	} {
		for path := range strings.FieldsSeq(c.paths) {
			value := dir + "/" + path
			if c.key == "cdroms" {
				value = list(value)
			}
			if refused := check(file, policy.Description|policy.Setting, policy.Values{c.key: value}, db); (refused == nil) != c.taken {
				t.Errorf("%s=%s: %v, want it taken: %v", c.key, path, refused, c.taken)
			}
		}
	}
	if policy.CheckBackupLinks(dir+"/backups/cron.d") == nil || policy.CheckBackupLinks(dir+"/media") != nil ||
		check(file, policy.Setting, policy.Values{"backup.to": "/mnt/../etc/cron.d"}) == nil {
		t.Error("backups may go to /etc, or to nowhere else")
	}
	if check(file, policy.Description, policy.Values{"disks[0].path": dir + "/backup.qcow2", "disks[0].kind": "shared"}) == nil {
		t.Error("any image can be read as a shared disk")
	}
}

// FuzzArgs: no argument that is taken names a file outside the allowed directories.
func FuzzArgs(f *testing.F) {
	for _, args := range append(ordinaryArgs, harmfulArgs...) {
		f.Add(args)
	}
	f.Fuzz(func(t *testing.T, args string) {
		words := strings.Split(args, " ")
		if check(nil, policy.Description, policy.Values{"vm.args": list(words...)}) != nil {
			return
		}
		for _, word := range words {
			if strings.HasPrefix(word, "/srv/x") && !strings.Contains(word, "..") {
				t.Errorf("%q is taken", words)
			}
		}
	})
}
