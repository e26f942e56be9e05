package cli

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/internal/test/must"
)

// TestClone: the clone has the original's disks and settings, but its own files, MAC address and
// UUID. A failure leaves nothing.
func TestClone(t *testing.T) {
	const uuid = "43dc0cf8-809b-4adb-9bea-a9abb5f3d90e"
	raw, s := filepath.Join(t.TempDir(), "raw"), newProtectSite(t)
	must.OK(t, os.WriteFile(raw, bytes.Repeat([]byte("a disk. "), 1<<17), 0o600))
	in := func(name string) string { return filepath.Join(s.dir, name) }
	original := strings.NewReplacer(`"smp": 2`, `"args": ["-uuid", "`+uuid+`"]`, `"x"`, `"a"`, `"y"`, `"b"`, "203.0.113", "127.0.0", "gone0", "br0").Replace(lostVM)
	p, err := config.CheckPair("original", []byte(original))
	must.OK(t, err)
	p.VM.QEMU, p.CDROMs = "qemu-system-x86_64", nil
	text, err := config.AddPair("a.yaml", []byte(s.read("a.yaml")), config.FormatEntry(p))
	must.OK(t, err)
	s.write("a.yaml", string(text))
	disks, mux := offerDescribed(t, raw, time.Now(), api.BackupMachine{Config: original}), http.NewServeMux()
	backups := &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", "colod" },
		Transport: &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", disks) }},
	}
	mux.Handle("/", s)
	mux.Handle("/v1/pairs/web1/backup", backups)
	mux.Handle("/v1/pairs/web1/backup/", backups)
	socket := serveSocket(t, mux)
	clone := func(names string) (int, string) {
		code, out, errs := runLine(t, socket, "clone "+names+" --config "+in("a.yaml")+" --to "+in("images"))
		return code, out + errs
	}

	s.write("fail-apply", "")
	for names, want := range map[string]string{"web1 web1": "there is a VM web1 already", "web1 web2": "the tap is taken"} {
		code, said := clone(names)
		if left, _ := filepath.Glob(in("images/*")); code == exitOK || !strings.Contains(said, want) || len(left) > 0 || s.read("a.yaml") != string(text) {
			t.Errorf("%s: exit status %d, left %q, %s", names, code, left, said)
		}
	}
	must.OK(t, os.Remove(in("fail-apply")))
	if code, said := clone("web1 web2"); code != exitOK || !strings.Contains(said, "colod set web2 network.bridge=br0") {
		t.Fatalf("exit status %d, %s", code, said)
	}
	cfg, err := config.Load(in("b.yaml"))
	must.OK(t, err)
	got := cfg.Pairs[0]
	if got.Network.Bridge != "colod-test" || got.Network.MAC == p.Network.MAC || got.VM.Args[1] == uuid || got.VM.Memory != p.VM.Memory || len(got.Disks) != 2 {
		t.Errorf("the clone is\n%s", s.read("b.yaml"))
	}
	for _, d := range got.Disks {
		if out, err := exec.Command("qemu-img", "compare", "-f", "raw", "-F", "qcow2", raw, d.Path).CombinedOutput(); err != nil {
			t.Errorf("%s: %s", d.Path, out)
		}
	}
}
