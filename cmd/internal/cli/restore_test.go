package cli

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/internal/hardware"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp"
)

const lostVM = `{"name": "web1", "nodes": [{"name": "x", "address": "203.0.113.1:7420"}, {"name": "y", "address": "203.0.113.2:7420"}],
"network": {"bridge": "gone0", "tap": "web", "mac": "52:54:00:c0:ff:ee"}, "cdroms": ["/nowhere/seed.iso"],
"vm": {"memory": "768M", "smp": 2, "qemu": "/opt/strange"},
"disks": [{"path": "/old/a", "format": "raw", "size": "1M"}, {"path": "/old/b", "size": "1M"}]}`

// offerVM is the API of a host whose VM web1 has two disks with the content of a raw image.
// Its clock shows now.
func offerVM(t *testing.T, raw string, now time.Time) (socket string) {
	t.Helper()
	return offerDescribed(t, raw, now, api.BackupMachine{Config: lostVM})
}

func offerDescribed(t *testing.T, raw string, now time.Time, machine api.BackupMachine) (socket string) {
	t.Helper()
	need.Programs(t, "qemu-nbd")
	socket, disk := filepath.Join(t.TempDir(), "api"), filepath.Join(t.TempDir(), "nbd")
	server := exec.Command("qemu-nbd", "-r", "-t", "-e", "4", "-f", "raw", "-k", disk, "-x", "disk", raw)
	must.OK(t, server.Start())
	t.Cleanup(func() { _ = server.Process.Kill(); _ = server.Wait() })
	must.Come(t, "the server of the disk", func() bool {
		c, err := net.Dial("unix", disk)
		return err == nil && c.Close() == nil
	})
	mux := http.NewServeMux()
	answer := func(pattern string, v any) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(v) })
	}
	answer("/", struct{}{})
	answer("/v1/pairs/web1/backup/1/machine", machine)
	mux.HandleFunc("/v1/pairs/web1/backup", func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		_ = json.NewEncoder(w).Encode(api.BackupAnswer{Snapshot: &api.BackupSnapshot{ID: "1", Pair: "web1", Time: now, Machine: true,
			Disks: []api.BackupDisk{{Size: 1 << 20, Export: "disk"}, {Disk: 1, Size: 1 << 20, Export: "disk"}}}})
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	mux.HandleFunc("/v1/pairs/web1/backup/1/read", func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer conn.Close()
		if up, err := net.Dial("unix", disk); err == nil {
			_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: nbd\r\n\r\n")
			go func() { _, _ = io.Copy(up, conn); up.Close() }()
			_, _ = io.Copy(conn, up)
		}
	})
	l, err := net.Listen("unix", socket)
	must.OK(t, err)
	srv := &http.Server{Handler: mux}
	go func() { _ = srv.Serve(l) }()
	t.Cleanup(func() { srv.Close() })
	return socket
}

// TestSeriesAfterWrongClock: a backup with a date in the future neither stays the newest, nor
// outlives later ones.
func TestSeriesAfterWrongClock(t *testing.T) {
	raw, backups := filepath.Join(t.TempDir(), "raw"), t.TempDir()
	must.OK(t, os.WriteFile(raw, make([]byte, 1<<20), 0o600))
	run := func(args ...string) string {
		var said bytes.Buffer
		if execute(t.Context(), "", args, &said, &said) != exitOK {
			t.Fatal(said.String())
		}
		return said.String()
	}
	for _, year := range []int{2099, 2025} {
		run("backup", "web1", backups, "--keep", "2", "--socket", offerIdentified(t, raw, time.Date(year, 6, 1, 12, 0, 0, 0, time.UTC)))
	}
	if said := run("restore", "web1", backups, "--check", "--socket", "/nowhere"); !strings.Contains(said, "as of 2025-") {
		t.Errorf("the newest backup: %s", said)
	}
	first, _ := filepath.Glob(filepath.Join(backups, "web1", "*"))
	said := run("backup", "web1", backups, "--keep", "2", "--socket", offerIdentified(t, raw, time.Now()))
	if len(first) != 2 || !strings.Contains(said, first[0]+": deleted") {
		t.Errorf("of %q, the first is to be deleted: %s", first, said)
	}
}

// TestRestoreOnNewHosts: the VM comes back as it was, on the devices and in free files of the
// new hosts. A failure leaves both hosts as they were. A backup without a manifest is restored
// too.
func TestRestoreOnNewHosts(t *testing.T) {
	raw, backups := filepath.Join(t.TempDir(), "raw"), t.TempDir()
	must.OK(t, os.WriteFile(raw, bytes.Repeat([]byte("a disk. "), 1<<17), 0o600))
	run := func(args ...string) (int, string) {
		var said bytes.Buffer
		return execute(t.Context(), "", args, &said, &said), said.String()
	}
	const generationID = "43dc0cf8-809b-4adb-9bea-a9abb5f3d90e"
	description := strings.Replace(lostVM, `"smp": 2`, `"smp": 2, "args": ["-device", "vmgenid,guid=`+generationID+`"]`, 1)
	if code, said := run("backup", "web1", backups, "--keep", "2", "--socket", offerDescribed(t, raw, time.Now(), api.BackupMachine{Config: description})); code != exitOK {
		t.Fatal(said)
	}
	if code, said := run("restore", "web1", backups, "--check", "--socket", "/nowhere"); code != exitOK || strings.Count(said, "checksum correct") != 2 {
		t.Errorf("a check without colod: %d, %s", code, said)
	}
	old := filepath.Join(backups, "db1.qcow2")
	must.OK(t, exec.Command("qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, old).Run())

	s := newProtectSite(t)
	in := func(name string) string { return filepath.Join(s.dir, name) }
	restore := func(args ...string) (int, string) {
		return run(append([]string{"restore", "--socket", in("api.sock"), "--config", in("a.yaml"), "--to", in("images")}, args...)...)
	}
	a, b := s.read("a.yaml"), s.read("b.yaml")
	for _, c := range []struct{ fault, vm, flag, want string }{
		{"none", "web1", "--check", "52:54:00:c0:ff:ee"},
		{"none", "web1", "--check", "Nothing is changed now. Without --check:\nweb1 is made"},
		{"none", "web1", "--json", "add --yes"},
		{"none", "elsewhere", "--yes", "whose primary is host b"},
		{"none", "elsewhere", "--check", "has passed its check, but cannot be restored now: the witness has"},
		{"fail-apply", "web1", "--yes", "the tap is taken"},
	} {
		s.write(c.fault, "")
		code, said := restore(c.vm, filepath.Join(backups, "web1"), c.flag)
		left, _ := filepath.Glob(in("images/*"))
		if (code == exitOK) != (c.flag == "--check" && c.vm == "web1") || !strings.Contains(said, c.want) || len(left) > 0 || s.read("a.yaml") != a || s.read("b.yaml") != b {
			t.Errorf("%+v: exit status %d, left %q, %s", c, code, left, said)
		}
		must.OK(t, os.Remove(in(c.fault)))
	}

	s.write("b-images", "web1.qcow2\n")           // has survived on the other host
	s.write("images/web1-2.qcow2.restoring", "x") // of a command that was killed
	if code, said := restore("web1", backups, "--yes"); code != exitOK || !strings.Contains(said, "gets no CD /nowhere/seed.iso") {
		t.Fatalf("exit status %d, %s", code, said)
	}
	if code, said := restore("db1", old, "--yes"); code != exitOK || !strings.Contains(said, "a new MAC address") {
		t.Fatalf("a backup without a manifest: exit status %d, %s", code, said)
	}
	generationIDs := map[string]bool{}
	for _, file := range []string{"a.yaml", "b.yaml"} {
		cfg, err := config.Load(in(file))
		must.OK(t, err)
		p := cfg.Pairs[0]
		id, _ := hardware.FindGenerationID(p.VM.Args)
		if generationIDs[id] = true; id == "" || id == generationID || len(generationIDs) > 1 {
			t.Errorf("%s has the generation ID %q, and the hosts have %v", file, id, generationIDs)
		}
		if p.Network.MAC != "52:54:00:c0:ff:ee" || p.Network.Bridge != "br0" || p.VM.Memory != 768<<20 || p.VM.SMP != 2 || p.Nodes[0].Name != "a" ||
			p.VM.QEMU != "qemu-system-x86_64" || len(cfg.Pairs) != 2 {
			t.Errorf("%s:\n%s", file, s.read(file))
		}
	}
	images, _ := filepath.Glob(in("images/*"))
	if got := strings.ReplaceAll(strings.Join(images, " "), in("images")+"/", ""); got != "db1.qcow2 web1-2-vdb.qcow2 web1-2.qcow2" {
		t.Errorf("the images are %s", got)
	}
	for _, image := range images {
		if out, err := exec.Command("qemu-img", "compare", "-f", "raw", "-F", "qcow2", raw, image).CombinedOutput(); err != nil {
			t.Errorf("%s: %s", image, out)
		}
	}
}

// TestRestoreBeside: a backup under a new name keeps its MAC address only on the bridge that leads
// nowhere, and only if no host would refuse it or put it on another bridge.
func TestRestoreBeside(t *testing.T) {
	const original = "52:54:00:c0:ff:ee"
	raw, backups, s := filepath.Join(t.TempDir(), "raw"), t.TempDir(), newProtectSite(t)
	must.OK(t, os.WriteFile(raw, make([]byte, 1<<20), 0o600))
	in := func(name string) string { return filepath.Join(s.dir, name) }
	run := func(args ...string) string {
		t.Helper()
		var said bytes.Buffer
		if execute(t.Context(), "", args, &said, &said) != exitOK {
			t.Fatal(said.String())
		}
		return said.String()
	}
	run("backup", "web1", backups, "--socket", offerVM(t, raw, time.Now()))
	restore := func(line, bridge string, keeps bool, says string) {
		t.Helper()
		args := strings.Fields(line)
		said := run(append([]string{"restore", args[0], backups, "--yes", "--socket", in("api.sock"), "--config", in("a.yaml"), "--to", in("images")}, args[1:]...)...)
		cfg, err := config.Load(in("b.yaml")) // which refuses a MAC address that two VMs of one network have
		must.OK(t, err)
		if card := cfg.Pairs[len(cfg.Pairs)-1].Network; card.Bridge != bridge || (card.MAC == original) != keeps || !strings.Contains(said, says) {
			t.Errorf("%s has %+v, after:\n%s", line, card, said)
		}
	}
	restore("web1", "br0", true, "its old MAC address")
	restore("lab --bridge br9", "br9", false, "binds its network settings")
	restore("web1-test", "colod-test", true, "keeps its MAC addresses")
	restore("second", "colod-test", false, "web1-test has the original's on that bridge")

	remove := func(name string) {
		for _, file := range []string{"a.yaml", "b.yaml"} {
			text, err := config.RemovePair(file, []byte(s.read(file)), name)
			must.OK(t, err)
			s.write(file, string(text))
		}
	}
	// The original may run at another site, so a new name still keeps the VM off the network.
	remove("web1")
	remove("web1-test")
	restore("drill", "colod-test", true, "leads nowhere")
	// The copy is no original: when that is lost, its backup comes back with its MAC address.
	restore("back --bridge br0", "br0", true, "its old MAC address")
}

// TestRestoreChecksFirmware: a VM is not restored on a host whose firmware cannot use its variables.
func TestRestoreChecksFirmware(t *testing.T) {
	_, err := qmp.FindFirmware(0)
	need.That(t, err == nil, "UEFI firmware: sudo make setup installs it")
	raw, backups, s := filepath.Join(t.TempDir(), "raw"), t.TempDir(), newProtectSite(t)
	must.OK(t, os.WriteFile(raw, make([]byte, 1<<20), 0o600))
	in := func(name string) string { return filepath.Join(s.dir, name) }
	machine := api.BackupMachine{Config: strings.Replace(lostVM, `"smp": 2`, `"firmware": "uefi"`, 1), Variables: make([]byte, 4096)}
	var said bytes.Buffer
	if execute(t.Context(), "", []string{"backup", "web1", backups, "--no-check", "--socket", offerDescribed(t, raw, time.Now(), machine)}, &said, &said) != exitOK {
		t.Fatal(said.String())
	}
	before := s.read("a.yaml") + s.read("b.yaml")
	code := execute(t.Context(), "", []string{"restore", "web1", backups, "--yes", "--socket", in("api.sock"), "--config", in("a.yaml"), "--to", in("images")}, &said, &said)
	if code == exitOK || !strings.Contains(said.String(), "does not fit the VM's variables") || s.read("a.yaml")+s.read("b.yaml") != before {
		t.Errorf("exit status %d, %s", code, &said)
	}
}

// TestRestoreGuardsDescription: an edited backup chooses no program and no file of the hosts, also
// with --force.
func TestRestoreGuardsDescription(t *testing.T) {
	raw, s := filepath.Join(t.TempDir(), "raw"), newProtectSite(t)
	must.OK(t, os.WriteFile(raw, make([]byte, 1<<20), 0o600))
	in := func(name string) string { return filepath.Join(s.dir, name) }
	restore := func(edits ...string) (int, string) {
		var said bytes.Buffer
		dir, socket := t.TempDir(), offerDescribed(t, raw, time.Now(), api.BackupMachine{Config: strings.NewReplacer(edits...).Replace(lostVM)})
		if execute(t.Context(), "", []string{"backup", "web1", dir, "--no-check", "--socket", socket}, &said, &said) != exitOK {
			t.Fatal(said.String())
		}
		args := []string{"restore", "web1", dir, "--yes", "--force", "--socket", in("api.sock"), "--config", in("a.yaml"), "--to", in("images")}
		return execute(t.Context(), "", args, &said, &said), said.String()
	}
	before := s.read("a.yaml") + s.read("b.yaml")
	for _, edit := range [][]string{
		{`"smp": 2`, `"args": ["-chardev", "file,id=log,path=` + in("state") + `"]`},
		{`"smp": 2`, `"reach": ["everything"]`},
		{`"smp": 2`, `"kernel": "/etc/passwd"`},
		{`"size": "1M"}]`, `"size": "1M"}, {"path": "/etc/passwd", "format": "raw", "size": "1M", "kind": "shared"}]`},
	} {
		if code, said := restore(edit...); code == exitOK || !strings.Contains(said, "does not accept") || s.read("a.yaml")+s.read("b.yaml") != before {
			t.Fatalf("%s: exit status %d, %s", edit[1], code, said)
		}
	}
	code, said := restore(`"cdroms": ["/nowhere/seed.iso"]`, `"cdroms": ["/etc/passwd"], "fencing": {"command": ["/bin/touch"], "required": true}`)
	files := s.read("a.yaml") + s.read("b.yaml")
	if code != exitOK || !strings.Contains(said, "fencing command") || strings.Contains(files, "fencing") || strings.Contains(files, "passwd") {
		t.Errorf("exit status %d, %s\n%s", code, said, files)
	}
}
