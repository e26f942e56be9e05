package cli

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/internal/test/must"
	"colod/qmp/qemutest"
)

func TestCreate(t *testing.T) {
	s := newProtectSite(t)
	t.Chdir(s.dir)
	s.write("installer.iso", string(qemutest.MakeCD("an installer. ")))
	s.write("page.iso", "<html>Not found</html>")
	s.write("installer.iso.bz2", "BZh91AY&SY")
	s.write("key.pub", "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8g alice\n")
	s.write("empty", "")
	s.write("users.yaml", "#cloud-config\nusers: [admin]\n")
	s.write("network.yaml", "version: 2\nethernets:\n  eth0: {addresses: [192.0.2.7/24]}\n")
	create := func(words string) (int, string) {
		var said bytes.Buffer
		return execute(t.Context(), "", append(strings.Fields("create --socket api.sock --config a.yaml --to images"), strings.Fields(words)...), &said, &said), said.String()
	}
	a, b := s.read("a.yaml"), s.read("b.yaml")
	for _, c := range []struct{ fault, words, want string }{
		{"none", "web", "--image FILE"},
		{"none", "web --cdrom installer.iso", "--disk 32G"},
		{"none", "web --cdrom page.iso --disk 1G", "is a web page"},
		{"none", "web --cdrom installer.iso.bz2 --disk 1G", "bunzip2 -k"},
		{"none", "web --image nosuch", "no such file"},
		{"none", "web --image web1.img --disk 1M", "cannot be made smaller"},
		{"none", "web --image web1.img --disk 20", "--disk"},
		{"none", "web --image web1.img --ssh-key web1.img", "--ssh-key web1.img"},
		{"none", "web --image web1.img --ssh-key key.pub --user-data users.yaml", "lack default"},
		{"none", "web --image web1.img --user-data users.yaml --user-data empty", "takes one value"},
		{"none", "web --image web1.img --memory 64M --memory 1G", "takes one value"},
		{"none", "web --image web1.img --address 192.0.2.7/24 --address 192.0.2.8/24", "already gets"},
		{"none", "web --image web1.img --address 192.0.2.1/24 --gateway 192.0.2.1", "router's own"},
		{"path-b", "web --image web1.img --address 198.51.100.2/24", "belongs to host b"},
		{"none", "elsewhere --image web1.img", "choose another name\n"},
		{"none", "../web --image web1.img", "name"},
		{"fail-qemu-img-convert", "web --image web1.img --ssh-key key.pub", "no luck"},
		{"broken", "web --cdrom installer.iso --disk 1G", "QEMU ended"},
	} {
		s.write(c.fault, "")
		code, said := create(c.words)
		if left, _ := filepath.Glob("images/*"); code == exitOK || !strings.Contains(said, c.want) || len(left) > 0 || s.read("a.yaml") != a || s.read("b.yaml") != b {
			t.Errorf("%+v: exit status %d, left %q, %s", c, code, left, said)
		}
		must.OK(t, exec.Command("rm", c.fault).Run())
	}

	if code, said := create("web --image web1.img --disk 1G --ssh-key key.pub --address 192.0.2.7/24 --address 2001:db8::7/64"); code != exitOK || !strings.Contains(said, "ssh USER@192.0.2.7") {
		t.Fatalf("an image: exit status %d, %s", code, said)
	}
	for words, want := range map[string]string{
		"web --image web1.img":                                "choose another name\n",
		"web2 --image web1.img --address 2001:db8::7/64":      "belongs to the VM web",
		"web2 --image web1.img --network-config network.yaml": "belongs to the VM web",
	} {
		if code, said := create(words); code == exitOK || !strings.Contains(said, want) {
			t.Errorf("%s: exit status %d, %s", words, code, said)
		}
	}
	if code, said := create("fw --cdrom installer.iso --disk 2G --memory 256M"); code != exitOK || !strings.Contains(said, "colod vnc fw") {
		t.Fatalf("an installer: exit status %d, %s", code, said)
	}
	cfg, err := config.Load("b.yaml")
	must.OK(t, err)
	web, fw := cfg.Pairs[0], cfg.Pairs[1]
	if cd := s.read("images/web-own-cd0.iso"); web.Disks[0].Size != 1<<30 || !web.VM.Screen || !strings.Contains(cd, " alice") || strings.Contains(cd, web.Network.MAC) {
		t.Errorf("from an image: %+v", web)
	}
	if fw.Disks[0].Size != 2<<30 || !fw.VM.Screen || fw.VM.Memory != 256<<20 || s.read("images/fw-own-cd0.iso") != s.read("installer.iso") {
		t.Errorf("from an installer: %+v", fw)
	}
	for name, content := range map[string]string{"images/web.qcow2": "web1.img", "images/fw.qcow2": "empty"} {
		if out, err := exec.Command("qemu-img", "compare", "-f", "raw", "-F", "qcow2", content, name).CombinedOutput(); err != nil {
			t.Errorf("%s: %s", name, out)
		}
	}
}
