package preflight

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/coordinator/site/placement"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp/qmptest"
)

func TestMain(m *testing.M) {
	defer qmptest.Tidy()()
	m.Run()
}

// makeVM returns an entry with these keys and values.
func makeVM(t *testing.T, words ...string) *config.Pair {
	t.Helper()
	p, err := config.CheckPair("g", []byte(`{name: g, nodes: [{name: a, address: "192.0.2.1:1"}, {name: b, address: "192.0.2.2:1"}],
  network: {bridge: br0, tap: vm0, mac: "52:54:00:12:34:56"}, vm: {memory: 64M}}`))
	must.OK(t, err)
	for both := range slices.Chunk(words, 2) {
		must.OK(t, p.SetValue(both[0], both[1]))
	}
	return p
}

// follow returns what a problem advises, by the first group of a pattern.
func follow(t *testing.T, err error, pattern string) string {
	t.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(fmt.Sprint(err))
	if m == nil {
		t.Fatalf("%v: want %s", err, pattern)
	}
	return m[1]
}

func TestMachinesThatStart(t *testing.T) {
	need.QEMU(t)
	h := Host{StateDir: t.TempDir(), TrialDir: filepath.Join(t.TempDir(), "try")}
	disk := filepath.Join(h.StateDir, "g.qcow2")
	for _, words := range [][]string{
		{"vm.cpu", "Westmere,+aes,hv-relaxed", "vm.smp", "4", "vm.screen", "true", "vm.agent", "auto", "vm.on_crash", "reboot"},
		{"vm.machine", "q35", "vm.firmware", "uefi", "network.model", "e1000e", "disks[0].path", disk, "disks[0].size", "1M"},
		{"vm.disk_bus", "ide", "disks[0].path", disk, "disks[0].size", "1M", "vm.args", "[-device, virtio-rng-pci, -rtc, base=localtime]"},
		{"vm.disk_bus", "scsi", "disks[0].path", disk, "disks[0].size", "1M", "vm.args", "[-device, 'scsi-cd,bus=disks.0,scsi-id=9']"},
	} {
		if all := h.Check(t.Context(), makeVM(t), makeVM(t, words...)); len(all) > 0 {
			t.Errorf("%v: %v", words, all)
		}
	}
	for _, dir := range []string{h.StateDir, filepath.Dir(h.TrialDir)} {
		if left, _ := os.ReadDir(dir); len(left) > 0 {
			t.Errorf("the trials have left %v", left)
		}
	}
}

// TestMachinesThatDoNot: each slip is refused under its key, and a value that the advice names is
// accepted.
func TestMachinesThatDoNot(t *testing.T) {
	need.QEMU(t)
	h, was := Host{StateDir: t.TempDir()}, makeVM(t)
	text := filepath.Join(h.StateDir, "text")
	must.OK(t, os.WriteFile(text, []byte("no kernel"), 0o600))
	for _, c := range []struct{ key, value, blamed, advice, advisedKey string }{
		{"vm.cpu", "westmere", "vm.cpu", `such as (\w+)`, "vm.cpu"},
		{"vm.cpu", "x86-64-v2-AES", "vm.cpu", "", ""},
		{"vm.cpu", "Westmere,+avx9", "vm.cpu", "", ""},
		{"vm.cpu", "host", "vm.cpu", `such as (\w+)`, "vm.cpu"},
		{"vm.cpu", "2", "vm.cpu", `smp=(\d+)`, "vm.smp"},
		{"vm.machine", "Q35", "vm.machine", `such as \w+ or (\w+)`, "vm.machine"},
		{"vm.machine", "q35,colour=on", "vm.machine", "", ""},
		{"vm.machine", "isapc", "vm.machine", `such as (\w+)`, "vm.machine"},
		{"vm.accel", "kvm", "vm.accel", `use accel (\w+)`, "vm.accel"},
		{"vm.args", "[-device, e2000]", "vm.args", "", ""},
		{"vm.args", "[-devcie, virtio-rng-pci]", "vm.args", "", ""},
		// starts, and cannot be copied
		{"vm.args", "[-device, 'nvme,serial=1']", "vm.args", "", ""},
		{"vm.kernel", text, "vm.kernel", "", ""},
		{"vm.kernel", h.StateDir, "vm.kernel", "", ""},
		{"cdroms", h.StateDir, "cdroms[0]", "", ""},
		{"network.bridge", "lo", "network.bridge", "", ""},
		{"network.bridge", "none0", "network.bridge", "", ""},
	} {
		err := FindFault(h.Check(t.Context(), was, makeVM(t, c.key, c.value)))
		if err == nil || !strings.HasPrefix(err.Error(), c.blamed+": ") {
			t.Errorf("%s=%s: %v", c.key, c.value, err)
		} else if c.advice != "" {
			must.OK(t, FindFault(h.Check(t.Context(), was, makeVM(t, c.advisedKey, follow(t, err, c.advice)))))
		}
	}
}

// TestOldFaultsBlockNoCorrection, and hide no new one.
func TestOldFaultsBlockNoCorrection(t *testing.T) {
	need.QEMU(t)
	h := Host{StateDir: t.TempDir()}
	all := h.Check(t.Context(), makeVM(t, "vm.cpu", "x", "vm.machine", "y"), makeVM(t, "vm.cpu", "x"))
	if len(all) != 1 || FindFault(all) != nil {
		t.Errorf("one of two corrections: %v", all)
	}
	gone := filepath.Join(h.StateDir, "gone.iso")
	follow(t, FindFault(h.Check(t.Context(), makeVM(t, "cdroms", gone), makeVM(t, "cdroms", gone, "vm.cpu", "x"))), `^(vm.cpu): `)
}

// TestTrialSparesTheRunningVM: a second QEMU would replace its socket, and empty its log.
func TestTrialSparesTheRunningVM(t *testing.T) {
	need.QEMU(t)
	dir := t.TempDir()
	socket, log := filepath.Join(dir, "s"), filepath.Join(dir, "log")
	listener, err := net.Listen("unix", socket)
	must.OK(t, err)
	defer listener.Close()
	must.OK(t, os.WriteFile(log, []byte("kept"), 0o600))
	p := makeVM(t)
	p.VM.Args = []string{
		"-device", "virtserialport,chardev=c,id=port", "-device", "virtio-serial-pci", "-chardev", "socket,id=c,server=on,wait=off,path=" + socket,
		"-serial", "file:" + log, "-blockdev", `{"driver":"file","node-name":"f","filename":"` + log + `"}`, "-device", "virtio-blk-pci,drive=f",
		"-object", "filter-dump,id=d,netdev=net0,file=" + log, "-mem-prealloc", "-smbios", "type=1,serial=a/b",
	}
	if got := omitHostResources(p.VM.Args); !slices.Equal(got, []string{"-device", "virtio-serial-pci", "-smbios", "type=1,serial=a/b"}) {
		t.Errorf("tried: %q", got)
	}
	if all := (Host{StateDir: dir}).CheckMachine(t.Context(), p); len(all) > 0 {
		t.Error(all)
	}
	conn, err := net.Dial("unix", socket)
	must.OK(t, err)
	conn.Close()
	if text, _ := os.ReadFile(log); string(text) != "kept" {
		t.Errorf("the log has %q", text)
	}
}

func FuzzOmitHostResources(f *testing.F) {
	f.Add("-device a,chardev=c -chardev socket,id=c,path=/s -s")
	f.Fuzz(func(t *testing.T, line string) {
		for _, a := range omitHostResources(strings.Fields(line)) {
			if a == "-chardev" || a == "-drive" {
				t.Errorf("%q keeps %s", line, a)
			}
		}
	})
}

func TestMemoryIsThatOfASecondary(t *testing.T) {
	h := Host{Available: placement.SecondaryMemory(256 << 20)}
	check := func(was, next string) error {
		return FindFault(h.checkMemory(makeVM(t, "vm.memory", was), makeVM(t, "vm.memory", next)))
	}
	must.OK(t, check("64M", "256M"))
	must.OK(t, check("64M", follow(t, check("64M", "257M"), `choose (\w+) or less`)))
	must.OK(t, check("2G", "1G")) // a step in the right direction
}

// mountSmall returns an ext4 of 16 MiB, whose largest file has 4 TiB.
func mountSmall(t *testing.T) string {
	file, dir := filepath.Join(t.TempDir(), "fs"), t.TempDir()
	for _, line := range [][]string{{"/sbin/mkfs.ext4", "-q", "-b", "1024", file, "16384"}, {"mount", "-o", "loop", file, dir}} {
		if out, err := exec.Command(line[0], line[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v (needs root): %v: %s", line, err, out)
		}
	}
	t.Cleanup(func() { must.OK(t, exec.Command("umount", dir).Run()) })
	return dir
}

func TestSizes(t *testing.T) {
	need.Root(t)
	dir := mountSmall(t)
	for _, format := range []string{"raw", "qcow2"} {
		path := filepath.Join(dir, format)
		must.OK(t, exec.Command("qemu-img", "create", "-q", "-f", format, path, "4M").Run())
		sized := func(size string) *config.Pair {
			return makeVM(t, "disks[0].path", path, "disks[0].format", format, "disks[0].size", size)
		}
		check := func(h Host, was, next string) error { return FindFault(h.checkDisks(sized(was), sized(next))) }
		must.OK(t, check(Host{}, "4M", "8M"))
		must.OK(t, check(Host{Thin: true}, "4M", follow(t, check(Host{}, "4M", "40G"), `colod disk resize g (\w+) --disk 0 --thin`)))
		follow(t, check(Host{Thin: true}, "4M", "40T"), `(cannot hold) a file of 40T`)
		must.OK(t, check(Host{}, "40T", follow(t, check(Host{}, "40T", "2M"), `choose (\w+) or more`)))
		kept, problems := KeepSizes(sized("40T"), false)
		if kept.Disks[0].Size != 4<<20 {
			t.Errorf("%s has the size %s", format, kept.Disks[0].Size)
		}
		must.OK(t, check(Host{}, "40T", follow(t, FindFault(problems), `colod disk resize g (\w+) --disk 0`)))
		if _, problems := KeepSizes(sized("40G"), true); len(problems) > 0 {
			t.Errorf("a host that follows a thin enlargement: %v", problems)
		}
	}
	small := makeVM(t, "disks[0].path", filepath.Join(dir, "raw"), "disks[0].format", "raw", "disks[0].size", "2M")
	for hasRun, want := range map[bool]config.Size{false: 2 << 20, true: 4 << 20} {
		if kept, _ := KeepSizes(small, hasRun); kept.Disks[0].Size != want {
			t.Errorf("an image that is too large; the VM has run here: %t; its size is %s", hasRun, kept.Disks[0].Size)
		}
	}
	added := func(size string) *config.Pair {
		return makeVM(t, "disks[0].path", filepath.Join(dir, "images", "new.qcow2"), "disks[0].size", size)
	}
	if all := (Host{}).checkDisks(makeVM(t), added("500G")); len(all) != 1 || !all[0].Warning {
		t.Errorf("a thin new disk: %v", all)
	}
	follow(t, FindFault(Host{}.checkDisks(makeVM(t), added("40T"))), `(cannot hold)`)
}

// TestCopyNeedsRoomForTheData, not for the size of the disks.
func TestCopyNeedsRoomForTheData(t *testing.T) {
	need.Root(t)
	here, there := t.TempDir(), mountSmall(t)
	on := func(dir string) *config.Pair {
		return makeVM(t, "disks[0].path", dir+"/0", "disks[0].format", "raw", "disks[0].size", "1G", "disks[1].path", dir+"/1", "disks[1].format", "raw", "disks[1].size", "1G")
	}
	// each of the two disks has that much
	for data, fits := range map[int]bool{4 << 20: true, 10 << 20: false} {
		for _, d := range on(here).Disks {
			must.OK(t, os.WriteFile(d.Path, slices.Repeat([]byte{1}, data), 0o600))
			must.OK(t, os.Truncate(d.Path, 1<<30))
		}
		if err := new(Room).Reserve(1, on(there), MeasureData(on(here), here)); (err == nil) != fits {
			t.Errorf("%d bytes per disk: %v", data, err)
		}
	}
	follow(t, new(Room).Reserve(1, on(there), nil), `disk 0: the copy (needs) 1024 MiB`)

	var room Room
	reserve := func(owner int, each int64) error { return room.Reserve(owner, on(there), []int64{each, each}) }
	must.OK(t, reserve(1, 5<<20))
	must.OK(t, reserve(1, 5<<20)) // a repeated request
	follow(t, reserve(2, 5<<20), `other copies have (reserved) 10 MiB`)
	must.OK(t, reserve(3, 0))
	for _, d := range on(there).Disks { // what is written does not count twice
		must.OK(t, os.WriteFile(d.Path, slices.Repeat([]byte{1}, 4<<20), 0o600))
	}
	must.OK(t, room.Reserve(3, makeVM(t, "disks[0].path", there+"/2", "disks[0].size", "1G"), []int64{2 << 20}))
	room.Release(1)
	must.OK(t, reserve(2, 5<<20))
}

func TestBackupDirectory(t *testing.T) {
	to := func(dir string) *config.Config { return &config.Config{Backup: config.Backup{To: dir}} }
	dir := filepath.Join(t.TempDir(), "nas")
	must.OK(t, FindFault(CheckSite(to(dir), to(dir)))) // no other change is refused for it
	must.OK(t, os.Mkdir(follow(t, FindFault(CheckSite(to(""), to(dir))), `no directory (\S+); mount it or make it`), 0o700))
	must.OK(t, FindFault(CheckSite(to(""), to(dir))))
}
