package qmp

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
)

const intruderEnv = "COLOD_TEST_INTRUDER"

// intruder is a program in QEMU's place that tries what a guest that has broken out would. It
// prints what it reached.
func intruder(text string) {
	var reach map[string]string
	if err := json.Unmarshal([]byte(text), &reach); err != nil {
		panic(err)
	}
	for what, path := range reach {
		var err error
		switch how, _, _ := strings.Cut(what, ":"); how {
		case "list":
			_, err = os.ReadDir(path)
		case "find": // a socket whose name is not known
			var found []string
			if found, err = filepath.Glob(path); err == nil && len(found) == 0 {
				err = fs.ErrNotExist
			}
		case "connect":
			var c net.Conn
			if c, err = net.Dial("unix", path); err == nil {
				c.Close()
			}
		case "run":
			err = exec.Command(path).Run()
		case "make":
			err = os.WriteFile(path, nil, 0o600)
		case "cut":
			err = os.Truncate(path, 1)
		default:
			var f *os.File
			if f, err = os.OpenFile(path, os.O_RDWR, 0); err == nil {
				f.Close()
			}
		}
		if err == nil {
			fmt.Printf("reached %s\n", what)
		}
	}
	fmt.Println("all tried")
	os.Exit(3)
}

// TestRealCell: what runs in QEMU's place has the VM's own files, and nothing of another VM that
// runs here, nor of colod.
func TestRealCell(t *testing.T) {
	other := testConfig(t, "other")
	disk := func(cfg *QEMUConfig, name string) string {
		path := filepath.Join(filepath.Dir(cfg.RunDir), name)
		must.OK(t, os.WriteFile(path, make([]byte, 1<<20), 0o600))
		return path
	}
	drive := func(path string) []string {
		return []string{"-blockdev", `{"driver":"raw","node-name":"d","file":{"driver":"file","filename":"` + path + `"}}`}
	}
	theirs := disk(&other, "disk")
	other.Args = drive(theirs)
	v := launch(t, other, false)

	self, err := os.Executable()
	must.OK(t, err)
	reach := func(cfg QEMUConfig, private ...string) []string {
		t.Helper()
		mine, backing, golden := disk(&cfg, "disk"), disk(&cfg, "backing"), disk(&cfg, "golden")
		based := func(name, on string) string {
			path := filepath.Join(filepath.Dir(cfg.RunDir), name)
			if out, err := exec.Command("qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", on, path).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			return path
		}
		cfg.Binary, cfg.Env = self, nil
		cfg.Args = slices.Concat(drive(mine), drive(based("a.qcow2", golden)), drive(based("b.qcow2", backing)), drive(based("c.qcow2", theirs)),
			[]string{"-device", "pcie-root-port,port=16", "-serial", "file:" + filepath.Join(filepath.Dir(cfg.RunDir), "new.log")})
		cfg.Private = append(private, theirs, backing)
		text, err := json.Marshal(map[string]string{
			"own disk": mine, "own log": filepath.Join(filepath.Dir(cfg.RunDir), "new.log"), "own console": filepath.Join(cfg.RunDir, FileConsole),
			"run: own library": "/bin/true",

			"other disk": theirs, "cut: other disk": theirs, "disk that only an image names": backing,
			"other console": filepath.Join(other.RunDir, FileConsole), "other registry": filepath.Join(other.RunDir, FileRegistry),
			"list: other sockets": other.RunDir, "find: other monitor": filepath.Join(other.RunDir, "qmp*"),
			"connect: other monitor": filepath.Join(other.RunDir, FileQMP), "connect: other console": filepath.Join(other.RunDir, FileScreen),
			"other command line": fmt.Sprintf("/proc/%d/cmdline", v.PID()), "memory of the other QEMU": fmt.Sprintf("/proc/%d/mem", v.PID()),
			"tap of a guest that does not run": "/dev/net/tun",
			"colod's memory":                   fmt.Sprintf("/proc/%d/mem", os.Getpid()),
			"own registry":                     filepath.Join(cfg.RunDir, FileRegistry), "make: file where colod has its own": filepath.Join(cfg.RunDir, "x"),
		})
		must.OK(t, err)
		cfg.Env = []string{intruderEnv + "=" + string(text)}
		if _, err := Launch(testContext(t, 30*time.Second), cfg, false); !errors.Is(err, ErrQEMUDied) {
			t.Fatalf("launch: %v", err)
		}
		b, err := os.ReadFile(filepath.Join(cfg.RunDir, FileLog))
		if err != nil || !strings.Contains(string(b), "all tried") {
			t.Fatalf("%v: %s", err, b)
		}
		var got []string
		for line := range strings.Lines(string(b)) {
			if what, ok := strings.CutPrefix(line, "reached "); ok {
				got = append(got, strings.TrimSpace(what))
			}
		}
		slices.Sort(got)
		return got
	}
	own := []string{"own console", "own disk", "own log", "run: own library"}
	if got := reach(testConfig(t, "mine")); !slices.Equal(got, own) {
		t.Errorf("it reached %q, want %q", got, own)
	}
	open := testConfig(t, "open")
	open.Reach = []string{ReachEverything}
	if got := reach(open); len(got) < len(own)+10 {
		t.Errorf("without a cell it reached only %q, so this test shows nothing", got)
	}

	// The other one is confined as well, and works.
	if how, why := v.Confined(); how != "yes" || why != "" {
		t.Errorf("confined: %s, %s", how, why)
	}
	if st := v.Cell(); !st.Whole() || !st.Network {
		t.Errorf("QEMU is kept from %+v", st)
	}
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", v.PID()))
	must.OK(t, err)
	filters := 0
	for line := range strings.Lines(string(b)) {
		_, _ = fmt.Sscanf(line, "Seccomp_filters: %d", &filters)
	}
	if filters < 2 {
		t.Errorf("%d filters of system calls: QEMU has none of its own (-sandbox), so it may start programs", filters)
	}
	if err := unix.Access(Socket(other.RunDir, FileQMP), unix.W_OK); err != nil {
		t.Errorf("colod's way to the monitor: %v", err)
	}
}

// TestCellSpec: what arguments, environment and settings of a configuration open.
func TestCellSpec(t *testing.T) {
	dir := t.TempDir()
	at := func(name string) string {
		path := filepath.Join(dir, name)
		must.OK(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must.OK(t, os.WriteFile(path, nil, 0o600))
		return path
	}
	file, made := at("a/file"), filepath.Join(dir, "a", "made")
	folder, sock := filepath.Dir(at("folder/x")), filepath.Join(filepath.Dir(at("socks/x")), "s.sock")
	for _, c := range []struct {
		args, env, reach, private []string
		read, write, fill, socks  []string
		bind                      []string
		network, uring            bool
	}{
		{args: []string{"-drive", "if=floppy,format=raw,readonly=on,file=" + file}, read: []string{file}},
		{args: []string{"-drive", "file=" + file + ",format=raw,aio=io_uring"}, write: []string{file}, uring: true},
		{args: []string{"-drive", "file=json:{\"driver\":\"file\",,\"filename\":\"" + file + "\"}"}, write: []string{file}},
		{args: []string{"-blockdev", `{"driver":"file","node-name":"x","filename":"` + file + `","read-only":true}`}, read: []string{file}},
		{args: []string{"-blockdev", `{"driver":"nbd","node-name":"x","server":{"type":"inet","host":"192.0.2.1","port":"10809"}}`}, network: true},
		{args: []string{"-bios", file}, read: []string{file}},
		{args: []string{"-serial", "file:" + made}, write: []string{made}},
		{args: []string{"-D", made}, write: []string{made}},
		{args: []string{"-append", "init=" + file}},
		{args: []string{"-device", "pcie-root-port,port=16,chassis=1,id=p", "-device", "virtio-serial-pci"}},
		{args: []string{"-object", "memory-backend-file,id=m,size=1G,mem-path=" + folder + ",share=on"}, fill: []string{folder}},
		{args: []string{"-chardev", "socket,id=c,path=" + sock + ",server=on,wait=off"}, socks: []string{filepath.Dir(sock)}},
		{args: []string{"-chardev", "socket,id=c,path=" + sock + ",server=on,wait=off"}, private: []string{filepath.Join(filepath.Dir(sock), "x")}, bind: []string{filepath.Dir(sock)}},
		{args: []string{"-chardev", "socket,id=c,host=localhost,port=4444,server=on"}, network: true},
		{args: []string{"-chardev", "socket,id=c,port=4444,server=on"}, network: true},
		{args: []string{"-serial", "tcp:127.0.0.1:4444"}, network: true},
		{args: []string{"-drive", "file=rbd:pool/image"}, fill: []string{"/etc/ceph"}, network: true},
		{args: []string{"-drive", "file=https://example.net/image.iso,media=cdrom"}, network: true},
		{args: []string{"-vnc", ":1"}, network: true},
		{args: []string{"-vnc", "unix:" + sock}, socks: []string{filepath.Dir(sock)}},
		{args: []string{"-s"}, network: true},
		{args: []string{"-snapshot"}, fill: []string{"/var/tmp", os.TempDir()}},
		{env: []string{"LD_PRELOAD=" + file + ":/nowhere.so"}, read: []string{file, "/nowhere.so"}},
		{reach: []string{file, folder, ReachNetwork}, write: []string{file}, fill: []string{folder}, network: true},
	} {
		_ = os.Remove(made)
		cfg := QEMUConfig{RunDir: "/run/colod/vm/g", Args: c.args, Env: c.env, Reach: c.reach, Private: c.private}
		empty, _ := (&QEMUConfig{RunDir: cfg.RunDir}).cellSpec([]string{"/usr/bin/qemu-system-x86_64"})
		s, ok := cfg.cellSpec(append([]string{"/usr/bin/qemu-system-x86_64"}, c.args...))
		more := func(all, usual []string) []string {
			return slices.DeleteFunc(all, func(p string) bool { return slices.Contains(usual, p) })
		}
		read, write, fill, socks := more(s.Read, empty.Read), more(s.Write, empty.Write), more(s.Fill, nil), more(s.Sockets, empty.Sockets)
		if !ok || !slices.Equal(read, c.read) || !slices.Equal(write, c.write) || !slices.Equal(fill, c.fill) || !slices.Equal(socks, c.socks) || !slices.Equal(s.Bind, c.bind) ||
			s.Network != c.network || s.IOUring != c.uring {
			t.Errorf("%q %q %q: read %q, write %q, fill %q, sockets %q, network %t, io_uring %t", c.args, c.env, c.reach, read, write, fill, socks, s.Network, s.IOUring)
		}
	}
	if _, ok := (&QEMUConfig{Reach: []string{ReachEverything}}).cellSpec([]string{"/usr/bin/qemu"}); ok {
		t.Error("a QEMU that may reach everything is confined")
	}
}
