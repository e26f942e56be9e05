package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"colod/cmd/internal/admin/configfile"
	"colod/cmd/internal/admin/doctor"
	"colod/cmd/internal/admin/hypervisor"
	"colod/coordinator/api"
	"colod/coordinator/api/verdict"
	"colod/coordinator/config"
	"colod/coordinator/witness"
	"colod/coordinator/witness/registry"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp/qemutest"
)

// The programs of a host with a domain and a VM of Proxmox VE. Each fails if there is a file
// fail-PROGRAM-VERB.
var hostPrograms = map[string]string{
	"virsh": `case $1 in
list) echo " 11111111-2222-3333-4444-555555555555 web1" ;;
dumpxml) cat domain.xml ;;
dominfo) printf 'State: %s\nPersistent: yes\nAutostart: %s\nManaged save: no\n' "$(cat state)" "$(cat autostart)" ;;
shutdown) [ ! -e late ] || { (sleep 1; echo "shut off" >state) >/dev/null 2>&1 & touch copying; exit; }
	[ -e deaf ] || echo "shut off" >state ;;
start) echo running >state ;;
autostart) [ "$2" = --disable ] && echo disable >autostart || echo enable >autostart ;;
esac`,
	"qm": `case $1 in
list) printf '      VMID NAME                 STATUS     MEM(MB)    BOOTDISK(GB) PID\n       100 db1                  running    512   2.00 77\n' ;;
config) cat 100.conf hook 2>/dev/null; [ "$(cat autostart)" = disable ] || echo "onboot: 1" ;;
status) [ "$(cat state)" = running ] && echo "status: running" || echo "status: stopped" ;;
shutdown) [ ! -e late ] || { touch copying; sleep 1; }; [ ! -e deaf ] || { echo "VM quit/powerdown failed - got timeout" >&2; exit 255; }; echo "shut off" >state ;;
start) echo running >state ;;
set) case $3$4 in
	--onboot0) echo disable >autostart ;;
	--onboot1) echo enable >autostart ;;
	--deletehookscript) rm hook ;;
	--hookscript*) [ -x snippets/colod ] && echo "hookscript: $4" >hook ;;
	esac ;;
esac`,
	"pvesm":     `echo "$D/snippets/colod"`,
	"systemctl": `[ "$1" != reload ] || echo "$2" >>reloaded`,
	"qemu-img": `[ "$1" != convert ] || [ ! -e $D/slow ] || exec sleep 60
exec REAL "$@"`,
}

// protectSite is a host whose colod is no more than its answers. a.yaml and b.yaml stand for the
// hosts' entries in the site's description.
type protectSite struct {
	t     *testing.T
	dir   string
	asked atomic.Int32 // for the status of a VM that switches itself off later
}

func newProtectSite(t *testing.T) *protectSite {
	need.Programs(t, "qemu-img")
	need.Turn(t)
	s := &protectSite{t: t, dir: t.TempDir()}
	must.OK(t, os.MkdirAll(filepath.Join(s.dir, "bin"), 0o755))
	image, err := exec.LookPath("qemu-img")
	must.OK(t, err)
	for name, text := range hostPrograms {
		text = "#!/bin/sh\nD=" + s.dir + "\n" + `[ ! -e "$D/fail-` + name + `-$1" ] || { echo "no luck" >&2; exit 1; }` + "\n" + strings.Replace(text, "REAL", image, 1) + "\n"
		if name != "qemu-img" {
			text = strings.Replace(text, "\n[", "\ncd $D\n[", 1)
		}
		must.OK(t, os.WriteFile(filepath.Join(s.dir, "bin", name), []byte(text), 0o755))
	}
	t.Setenv("PATH", filepath.Join(s.dir, "bin")+":"+os.Getenv("PATH"))
	usualHook := hypervisor.LibvirtHook
	hypervisor.LibvirtHook = filepath.Join(s.dir, "qemu.d", "colod")
	t.Cleanup(func() { hypervisor.LibvirtHook = usualHook })
	// Files and bridges are checked only for a configuration that has an address of this machine.
	head, _, _ := strings.Cut(strings.Replace(rightConfig, "198.51.100.1:7420", "127.0.0.1:7420", 1), "pairs:")
	disk := filepath.Join(s.dir, "web1.img")
	for name, text := range map[string]string{
		"a.yaml": "# mine\n" + head + "spare: {bridge: br0}\npairs: [] # none yet\n", "b.yaml": strings.NewReplacer("node: a", "node: b", "0.1:7420", "0.2:7420").Replace(head) + "spare: {bridge: br0}\npairs: []\n",
		"state": "running\n", "autostart": "enable\n", "web1.img": strings.Repeat("a disk of a guest", 1<<17),
		"domain.xml": `<domain type='kvm'><name>web1</name><memory unit='MiB'>512</memory><os><type arch='x86_64' machine='pc'>hvm</type></os><devices>
<disk type='file' device='disk'><driver name='qemu' type='raw'/><source file='` + disk + `'/><target dev='vda' bus='virtio'/></disk>
<interface type='bridge'><mac address='52:54:00:00:00:01'/><source bridge='br0'/><model type='virtio'/></interface></devices></domain>`,
		"100.conf": "name: db1\nmemory: 512\nostype: l26\ncpu: qemu64\nvirtio0: " + disk + ",format=raw\nnet0: virtio=52:54:00:00:00:02,bridge=br0\n",
	} {
		must.OK(t, os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600))
	}
	must.OK(t, os.Mkdir(filepath.Join(s.dir, "images"), 0o755))
	l, err := net.Listen("unix", filepath.Join(s.dir, "api.sock"))
	must.OK(t, err)
	srv := &http.Server{Handler: s}
	go func() { _ = srv.Serve(l) }()
	t.Cleanup(func() { srv.Close() })
	was := configfile.RunDoctor
	configfile.RunDoctor = func(context.Context, doctor.Options) []doctor.Finding { return nil }
	t.Cleanup(func() { configfile.RunDoctor = was })
	return s
}

func (s *protectSite) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var answer any
	if r.URL.Path == "/v1/site" && r.Method == http.MethodGet {
		cfg, err := config.LoadToExtend(filepath.Join(s.dir, "b.yaml"))
		must.OK(s.t, err)
		site := &api.Site{}
		for _, p := range cfg.Pairs {
			site.Pairs = append(site.Pairs, p.Name)
		}
		answer = site
	} else if r.URL.Path == "/v1/site" {
		var q api.SiteChange
		must.OK(s.t, json.NewDecoder(r.Body).Decode(&q))
		isHere := strings.Contains(s.read("a.yaml"), "- name: "+q.Pair+"\n")
		switch {
		case q.Remove && isHere && s.has("fail-remove"):
			w.WriteHeader(http.StatusConflict)
			answer = api.Error{Error: "the witness does not answer"}
		case q.Here && !q.Check:
			answer = api.SiteAnswer{Hosts: []api.SiteHost{s.changeOwn(q)}}
		default:
			if q.Remove && isHere && s.has("starts-late") {
				must.OK(s.t, exec.Command("qemu-io", "-c", "write -P 7 0 512", filepath.Join(s.dir, "images", q.Pair+".qcow2")).Run())
			}
			if q.Remove && isHere {
				s.changeOwn(q)
			}
			answer = api.SiteAnswer{Hosts: []api.SiteHost{s.changeOther(q)}}
		}
	} else if strings.HasSuffix(r.URL.Path, "/console") {
		_, _ = w.Write([]byte("GRUB\r\n\x1b[2J\x1b[1;1H  Booting  Debian\r\n\x1b[0m\r\n"))
		return
	} else if r.URL.Path == "/v1/cluster" {
		var hosts []api.ClusterNode
		for name, address := range map[string]string{"a": "127.0.0.1:7420", "b": "127.0.0.2:7420"} {
			hosts = append(hosts, api.ClusterNode{Up: true, Name: name, Address: address, Accel: []string{"kvm"}, QEMU: "7.2.22", MemFree: 1 << 40, Spare: true})
			if s.has("path-" + name) {
				hosts[len(hosts)-1].Node.Paths = []string{"198.51.100.2:7421"}
			}
			if s.has("flags-" + name) {
				hosts[len(hosts)-1].GuestFlags = strings.Fields(s.read("flags-" + name))
			}
			if s.has("qemu-" + name) {
				hosts[len(hosts)-1].QEMU = s.read("qemu-" + name)
			}
		}
		vms := []registry.Pair{{Name: "elsewhere", Record: witness.Record{Generation: 3, Primary: "b"}}}
		answer = api.Cluster{Node: "a", Nodes: hosts, Pairs: vms}
	} else {
		st := api.NodeStatus{Node: "a"}
		cfg, err := config.LoadToExtend(filepath.Join(s.dir, "a.yaml"))
		if err != nil {
			s.t.Error(err)
			return
		}
		for _, p := range cfg.Pairs {
			is := api.PairStatus{Pair: p.Name, State: "protected", Speaker: "a", Standby: "b", VM: &api.VMStatus{PID: 1}, Reason: "protected by host b"}
			if s.has("meanwhile") {
				is.State, is.Reason = "stopped", "it hangs"
			}
			if s.has("frames") {
				is.Released.Frames = 3
			}
			if s.has("off") || s.has("off-later") && s.asked.Add(1) > 3 {
				is = api.PairStatus{Pair: p.Name, State: "stopped", Ended: verdict.Stopped, Generation: 2, Reason: "the VM was stopped: guest-shutdown"}
			}
			if s.has("broken") {
				is = api.PairStatus{Pair: p.Name, State: "stopped", Reason: "QEMU ended"}
			}
			st.Pairs = append(st.Pairs, is)
		}
		answer = st
	}
	_ = json.NewEncoder(w).Encode(answer)
}

// changeOwn keeps what host a is given in a.yaml.
func (s *protectSite) changeOwn(q api.SiteChange) api.SiteHost {
	text, err := config.RemovePair("a.yaml", []byte(s.read("a.yaml")), q.Pair)
	if !q.Remove {
		text, err = config.AddPair("a.yaml", []byte(s.read("a.yaml")), "  - "+q.Entry[4:])
	}
	must.OK(s.t, err)
	s.write("a.yaml", string(text))
	return api.SiteHost{Node: "a"}
}

// changeOther keeps what host b is given in b.yaml. b-images lists the files that it has.
func (s *protectSite) changeOther(q api.SiteChange) api.SiteHost {
	b := api.SiteHost{Node: "b", Entry: q.Entry, Free: 1 << 40, Files: map[string]bool{}}
	text, err := []byte(s.read("b.yaml")), error(nil)
	switch {
	case q.Remove:
		text, err = config.RemovePair("b.yaml", text, q.Pair)
	case q.Entry != "" && !q.Check:
		if text, err = config.AddPair("b.yaml", text, "  - "+q.Entry[4:]); s.has("fail-apply") {
			b.Open = []api.ConfigChange{{Pair: q.Pair, Reason: "the tap is taken"}}
		}
	case s.has("refusal"):
		b.Open = []api.ConfigChange{{Pair: q.Pair, Reason: s.read("refusal")}}
	case s.has("no-answer"):
		b.Entry, b.Free = "", 0
	case s.has("b-images"):
		for name := range strings.FieldsSeq(s.read("b-images")) {
			path := filepath.Join(s.dir, "images", name)
			b.Files[path] = strings.Contains(q.Entry, path)
		}
	}
	must.OK(s.t, err)
	s.write("b.yaml", string(text))
	return b
}

func (s *protectSite) has(name string) bool {
	_, err := os.Stat(filepath.Join(s.dir, name))
	return err == nil
}

func (s *protectSite) read(name string) string {
	text, err := os.ReadFile(filepath.Join(s.dir, name))
	must.OK(s.t, err)
	return string(text)
}

func (s *protectSite) write(name, text string) {
	must.OK(s.t, os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600))
}

func (s *protectSite) protect(ctx context.Context, args ...string) (int, string) {
	var said bytes.Buffer
	args = append([]string{"protect", "--socket", filepath.Join(s.dir, "api.sock"), "--config", filepath.Join(s.dir, "a.yaml"), "--to", filepath.Join(s.dir, "images"),
		"--shutdown-timeout", "3s"}, args...)
	code := execute(ctx, "", args, &said, &said)
	return code, said.String()
}

// TestProtectNeedsTheHook: no VM is moved unless its hypervisor will refuse to start it again.
func TestProtectNeedsTheHook(t *testing.T) {
	s := newProtectSite(t)
	expect := func(vm string, isMoved bool, want string) {
		t.Helper()
		s.write("state", "running\n")
		code, said := s.protect(t.Context(), vm, "--yes")
		if (code == exitOK) != isMoved || (s.read("state") != "running\n") != isMoved || !strings.Contains(said, want) {
			t.Fatalf("%s: exit status %d, %s", vm, code, said)
		}
	}
	s.write("fail-systemctl-reload", "")
	s.write("deaf", "") // the hook's failure must come before the shutdown's
	expect("web1", false, "install the hook")
	must.OK(t, os.Remove(filepath.Join(s.dir, "deaf")))
	must.OK(t, os.Remove(filepath.Join(s.dir, "fail-systemctl-reload")))
	expect("web1", true, "")
	if !strings.Contains(s.read("qemu.d/colod"), "colod hook") || !strings.Contains(s.read("reloaded"), "libvirtd") {
		t.Error("libvirt does not ask colod")
	}

	const ownHook = "hookscript: local:snippets/mine\n"
	s.write("hook", ownHook)
	must.OK(t, os.Mkdir(filepath.Join(s.dir, "snippets"), 0o755))
	s.write("snippets/colod", "#!/bin/sh\n") // pvesm gives this path for every volume
	expect("100", false, "has a hook already")
	expect("100", false, "after its first line")
	s.write("snippets/colod", "#!/bin/sh\ncolod hook \"$@\" || exit 1\n")
	if expect("100", true, ""); s.read("hook") != ownHook {
		t.Errorf("the VM's own hook is replaced: %s", s.read("hook"))
	}
}

// TestProtectVM: whatever fails, the old VM runs as before and both configurations are as they
// were. The next try then succeeds.
func TestProtectVM(t *testing.T) {
	need.Programs(t, "qemu-img")
	s := newProtectSite(t)
	a, b := s.read("a.yaml"), s.read("b.yaml")
	for done, vm := range []struct{ word, name, program string }{{"web1", "web1", "virsh"}, {"100", "db1", "qm"}} {
		for fault, want := range map[string]string{
			"":                          "without a terminal, add --yes",
			"fail-apply":                "the tap is taken",
			"deaf":                      "shut it down from inside",
			"fail-qemu-img-convert":     "no luck",
			"fail-systemctl-restart":    "no luck",
			"broken":                    "colod does not start the VM: QEMU ended",
			"slow":                      "interrupted",
			"late":                      "interrupted",
			"fail-virsh-autostart":      "no luck",
			"fail-" + vm.program + "-x": "without a terminal, add --yes",
		} {
			if fault == "fail-virsh-autostart" && vm.program == "qm" {
				continue
			}
			ctx, cancel := context.WithCancel(t.Context())
			args := []string{vm.word, "--yes"}
			if strings.Contains(want, "--yes") {
				args = args[:1]
			} else {
				s.write(fault, "")
			}
			if fault == "slow" || fault == "late" {
				go func() {
					for begun := false; !begun && ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
						part, _ := filepath.Glob(filepath.Join(s.dir, "images", "*.part")) // qemu-img itself may write nothing else
						begun = s.has("copying") || len(part) > 0
					}
					cancel()
				}()
			}
			code, said := s.protect(ctx, args...)
			cancel()
			if code == exitOK || !strings.Contains(said, want) || len(args) > 1 && !strings.Contains(said, "the old VM runs as before") {
				t.Errorf("%s, %s: exit status %d, %s\nwant %q", vm.word, fault, code, said, want)
			}
			left, _ := filepath.Glob(filepath.Join(s.dir, "images", "*"))
			if s.read("state") != "running\n" || s.read("autostart") != "enable\n" && fault != "fail-virsh-autostart" || s.read("a.yaml") != a || s.read("b.yaml") != b || len(left) != done || s.has("hook") {
				t.Errorf("%s, %s: not as before: %s, %s, %q\n%s\n%s", vm.word, fault, s.read("state"), s.read("autostart"), left, s.read("a.yaml"), s.read("b.yaml"))
			}
			_ = os.Remove(filepath.Join(s.dir, fault))
			_ = os.Remove(filepath.Join(s.dir, "copying"))
		}
		code, said := s.protect(t.Context(), vm.word, "--yes")
		if code != exitOK || !strings.Contains(said, vm.name+" runs on host a, protected by host b") {
			t.Errorf("%s: exit status %d, %s", vm.word, code, said)
		}
		if s.read("state") != "shut off\n" || s.read("autostart") != "disable\n" {
			t.Errorf("%s: %s, autostart %s", vm.word, s.read("state"), s.read("autostart"))
		}
		if vm.program == "qm" && (!s.has("hook") || s.read("hook") != "hookscript: local:snippets/colod\n") {
			t.Error("Proxmox VE does not ask colod before it starts the VM")
		}
		for _, file := range []string{"a.yaml", "b.yaml"} {
			if !strings.Contains(s.read(file), "\n  - name: "+vm.name+"\n") || strings.HasPrefix(s.read(file), "# mine\n") != (file == "a.yaml") {
				t.Errorf("%s:\n%s", file, s.read(file))
			}
		}
		if out, err := exec.Command("qemu-img", "compare", "-f", "raw", "-F", "qcow2", filepath.Join(s.dir, "web1.img"), filepath.Join(s.dir, "images", vm.name+".qcow2")).CombinedOutput(); err != nil {
			t.Errorf("%s: the copy differs: %s", vm.word, out)
		}
		s.write("state", "running\n")
		s.write("autostart", "enable\n")
		a, b = s.read("a.yaml"), s.read("b.yaml")
	}
	code, said := s.protect(t.Context(), filepath.Join(s.dir, "web1.img"), "--name", "image", "--cpu", "Nehalem", "--yes")
	if code != exitOK || !strings.Contains(said, "image runs on host a, protected by host b") || !strings.Contains(s.read("b.yaml"), "cpu: Nehalem") {
		t.Errorf("a disk image: exit status %d, %s\n%s", code, said, s.read("b.yaml"))
	}
}

// TestNoUndoOfVMThatMayRun: the copies stay and the old VM stays off if colod runs the VM, has
// begun to during the undo, or cannot be kept from it.
func TestNoUndoOfVMThatMayRun(t *testing.T) {
	need.Programs(t, "qemu-io")
	for _, faults := range []string{"meanwhile", "broken starts-late", "broken fail-remove"} {
		s := newProtectSite(t)
		for fault := range strings.FieldsSeq(faults) {
			s.write(fault, "")
		}
		code, said := s.protect(t.Context(), "web1", "--yes")
		if code == exitOK || !strings.Contains(said, "out of date and it stays off") || s.read("state") != "shut off\n" || !s.has("images/web1.qcow2") {
			t.Errorf("%s: exit status %d, %s, its disk is there: %v\n%s", faults, code, s.read("state"), s.has("images/web1.qcow2"), said)
		}
		if !strings.Contains(s.read("a.yaml"), "\n  - name: web1\n") {
			t.Errorf("%s: colod does not know the VM any more:\n%s", faults, s.read("a.yaml"))
		}
	}
}

// TestProtectNames: a name means a VM of colod, or the only VM of a hypervisor that has it.
func TestProtectNames(t *testing.T) {
	s := newProtectSite(t)
	t.Chdir(s.dir)
	s.write("web1", strings.Repeat("a disk of a guest", 1<<17))
	for name, want := range map[string]string{
		"web1":                      "write ./web1 for the disk image, or libvirt:web1 for domain web1 of libvirt",
		"libvirt:web1":              "domain web1 of libvirt becomes VM web1",
		"db1":                       "VM 100 (db1) of Proxmox VE becomes VM db1",
		"100.conf":                  "VM 100 (db1) of Proxmox VE becomes VM db1",
		"./web1.img":                "disk image ./web1.img becomes VM web1",
		"web1.img --name elsewhere": "there is already a VM elsewhere, whose primary is host b",
		"nosuch":                    "no VM and no disk image of this name",
	} {
		if code, said := s.protect(t.Context(), append(strings.Fields(name), "--check")...); (code == exitOK) != strings.Contains(want, "becomes") || !strings.Contains(said, want) {
			t.Errorf("%s: exit status %d, %s\nwant %q", name, code, said, want)
		}
	}
}

// TestProtectAppliance: an appliance becomes a protected VM. If that fails, no copy of its disk
// stays.
func TestProtectAppliance(t *testing.T) {
	need.Programs(t, "qemu-img")
	s := newProtectSite(t)
	t.Chdir(s.dir)
	s.write("shop.ovf", `<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1">
<References><File ovf:id="f" ovf:href="web1.img"/></References><DiskSection><Disk ovf:diskId="d" ovf:fileRef="f" ovf:capacity="2228224"/></DiskSection>
<VirtualSystem ovf:id="shop"><VirtualHardwareSection><Item><ResourceType>4</ResourceType><VirtualQuantity>512</VirtualQuantity></Item>
<Item><ResourceType>17</ResourceType><HostResource>ovf:/disk/d</HostResource></Item></VirtualHardwareSection></VirtualSystem></Envelope>`)
	if out, err := exec.Command("tar", "-cf", "shop.ova", "shop.ovf", "web1.img").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	s.write("fail-qemu-img-convert", "")
	code, said := s.protect(t.Context(), "./shop.ova", "--yes")
	if left, _ := filepath.Glob("images/*"); code == exitOK || !strings.Contains(said, "everything is as it was before") || len(left) > 0 {
		t.Errorf("without a copy: exit status %d, left %q, %s", code, left, said)
	}
	must.OK(t, os.Remove("fail-qemu-img-convert"))
	code, said = s.protect(t.Context(), "./shop.ova", "--disk", "web1.img", "--yes")
	if code != exitOK || !strings.Contains(said, "appliance ./shop.ova becomes VM shop") || !strings.Contains(said, "shop runs on host a, protected by host b") {
		t.Errorf("exit status %d, %s", code, said)
	}
	if code, said := s.protect(t.Context(), "./shop.ova", "--check"); code != exitFailed || !strings.Contains(said, "colod already has a VM shop") {
		t.Errorf("the name of a VM that runs: exit status %d, %s", code, said)
	}
	for _, copied := range []string{"images/shop.qcow2", "images/shop-vdb.qcow2"} {
		if out, err := exec.Command("qemu-img", "compare", "-f", "raw", "-F", "qcow2", "web1.img", copied).CombinedOutput(); err != nil {
			t.Errorf("the copy %s differs: %s", copied, out)
		}
	}
}

// TestProtectWithCD: the CD gets a name that no host has. Proxmox VE keeps the seed of cloud-init
// in a qcow2 file.
func TestProtectWithCD(t *testing.T) {
	need.Programs(t, "qemu-img")
	s := newProtectSite(t)
	t.Chdir(s.dir)
	seed := string(qemutest.MakeCD("a seed. "))
	s.write("seed.iso", seed)
	must.OK(t, exec.Command("qemu-img", "convert", "-f", "raw", "-O", "qcow2", "seed.iso", "seed.qcow2").Run())
	s.write("100.conf", s.read("100.conf")+"ide2: "+s.dir+"/seed.qcow2,media=cdrom,format=qcow2\n")
	s.write("b-images", "db1-cdrom.iso")
	if code, said := s.protect(t.Context(), "100", "--yes"); code != exitOK {
		t.Fatalf("exit status %d, %s", code, said)
	}
	if got := s.read("images/db1-2-cdrom.iso"); got != seed || !strings.Contains(s.read("b.yaml"), "/db1-2-cdrom.iso") {
		t.Errorf("the copy has %d bytes and begins with %.8q; b has\n%s", len(got), got, s.read("b.yaml"))
	}
}
