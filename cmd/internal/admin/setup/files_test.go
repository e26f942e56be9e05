package setup

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/internal/test/need"
)

// written is the text that docs/install.md writes into a file by hand.
func written(t *testing.T, file string) string {
	t.Helper()
	page, err := os.ReadFile("../../../../docs/install.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, ok := strings.Cut(string(page), "cat >"+file)
	_, rest, ok2 := strings.Cut(rest, "<<'END'\n")
	text, _, ok3 := strings.Cut(rest, "END\n")
	if !ok || !ok2 || !ok3 {
		t.Fatalf("docs/install.md does not write %s", file)
	}
	return text
}

// TestAsByHand: colod setup writes what docs/install.md writes by hand.
// deploy/test/setup.sh compares owners and modes.
func TestAsByHand(t *testing.T) {
	g := &Grant{Endpoints: []string{Request{Address: "198.51.100.3"}.Endpoint()}}
	for _, c := range []struct {
		files []File
		last  string
	}{
		{HostFiles(LocalHost{"a", "198.51.100.1", "br0", 0}, g), Config},
		{WitnessFiles(Request{Name: "m", Address: "198.51.100.3"}, g), "/etc/default/etcd"},
	} {
		f := c.files[len(c.files)-1]
		if want := written(t, c.last); f.Path != c.last || string(f.Data) != want {
			t.Errorf("%s has\n%s\nby hand\n%s", f.Path, f.Data, want)
		}
	}
}

// TestWrite: all files or none, and none of another setup is replaced. A second try continues after
// an interrupted one.
func TestWrite(t *testing.T) {
	need.Root(t)
	authority, err := MakeAuthority(filepath.Join(t.TempDir(), "ca"), "test")
	if err != nil {
		t.Fatal(err)
	}
	files := func() []File {
		id, err := authority.Issue("b", nil)
		if err != nil {
			t.Fatal(err)
		}
		all := HostFiles(LocalHost{"b", "198.51.100.2", "br0", 0}, &Grant{Host: id, Etcd: id})
		for i := range all {
			all[i].User, all[i].Group = "root", "root"
		}
		return all
	}
	content := func(root string) (names []string) {
		err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
			if err == nil && !e.IsDir() {
				names = append(names, filepath.Base(path))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return names
	}
	all := []string{"ca.pem", "colod.yaml", "etcd-ca.pem", "etcd.key", "etcd.pem", "node.key", "node.pem"}
	for _, c := range []struct {
		name   string
		has    map[string]string // "" stands for what an interrupted run has left
		refuse string
	}{
		{"fresh host", nil, ""},
		{"interrupted", map[string]string{"ca.pem": "", "node.pem": "", "node.key": ""}, ""},
		{"configured", map[string]string{"colod.yaml": "node: x\n"}, "colod.yaml"},
		{"only comments", map[string]string{"colod.yaml": "# nothing yet\n"}, ""},
		{"another authority", map[string]string{"ca.pem": "other"}, "ca.pem"},
		{"a certificate without its authority", map[string]string{"node.pem": "other"}, "node.pem"},
	} {
		root := t.TempDir()
		if err := os.MkdirAll(filepath.Join(root, "etc/colod"), 0o755); err != nil {
			t.Fatal(err)
		}
		earlier := files()
		for _, f := range earlier {
			text, ok := c.has[filepath.Base(f.Path)]
			if text == "" {
				text = string(f.Data)
			}
			if ok && os.WriteFile(filepath.Join(root, f.Path), []byte(text), 0o640) != nil {
				t.Fatal("write")
			}
		}
		before := content(root)
		now := files()
		err := Write(root, now)
		if c.refuse != "" {
			if err == nil || !strings.Contains(err.Error(), c.refuse+" belongs to another setup") || !slices.Equal(content(root), before) {
				t.Errorf("%s: %v; there are %v, before %v", c.name, err, content(root), before)
			}
			if got, err := os.ReadFile(filepath.Join(root, "etc/colod", c.refuse)); err != nil || string(got) != c.has[c.refuse] {
				t.Errorf("%s: %s was changed: %v", c.name, c.refuse, err)
			}
			continue
		}
		if err != nil || !slices.Equal(content(root), all) {
			t.Errorf("%s: %v; there are %v", c.name, err, content(root))
			continue
		}
		for _, f := range now {
			path := filepath.Join(root, f.Path)
			got, err := os.ReadFile(path)
			st, err2 := os.Stat(path)
			if err != nil || err2 != nil || string(got) != string(f.Data) || st.Mode().Perm() != 0o640 {
				t.Errorf("%s: %s: %v %v", c.name, f.Path, err, err2)
			}
		}
	}
}

// TestAuthorityOnce: a second run uses the authority of the first one, and one that was cut off is
// made again.
func TestAuthorityOnce(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "ca.key"), []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	a, err := MakeAuthority(dir, "test")
	if err != nil {
		t.Fatal(err)
	}
	b, err := MakeAuthority(dir, "test")
	if err != nil || string(a.pem) != string(b.pem) {
		t.Errorf("another authority: %v", err)
	}
}

// TestOwnEtcd: with an etcd of others, all hosts use the certificate that was given for it.
func TestOwnEtcd(t *testing.T) {
	c := NewCluster("a")
	var err error
	if c.Hosts, err = MakeAuthority(t.TempDir(), "nodes"); err != nil {
		t.Fatal(err)
	}
	c.Client = &Identity{CA: []byte("theirs")}
	settled(t, c)
	g, err := c.Give(context.Background(), Host, Request{Name: "b", Address: "198.51.100.2"}, func(string) {})
	if err != nil || string(g.Etcd.CA) != "theirs" || len(g.Endpoints) != 1 {
		t.Errorf("%+v, %v", g, err)
	}
}

func TestBridges(t *testing.T) {
	sys := t.TempDir()
	for _, d := range []string{"docker0/brif/veth1", "virbr0/brif", "br-0123456789ab/brif", "br1/brif", "br2/brif/eth1", "br0/brif"} {
		if err := os.MkdirAll(filepath.Join(sys, "class/net", d), 0o755); err != nil {
			t.Fatal(err)
		}
		name, _, _ := strings.Cut(d, "/")
		if err := os.MkdirAll(filepath.Join(sys, "class/net", name, "bridge"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	got, err := Bridges(sys)
	if err != nil || !slices.Equal(got, []string{"br2", "br0", "br1"}) {
		t.Errorf("%v, %v", got, err)
	}
}

func TestDefaultDevice(t *testing.T) {
	const routes = `Iface	Destination	Gateway 	Flags	RefCnt	Use	Metric	Mask		MTU	Window	IRTT
eth1	006433C6	00000000	0001	0	0	0	00FFFFFF	0	0	0
br0	00000000	010200C0	0003	0	0	0	00000000	0	0	0
`
	if got := defaultDevice(routes); got != "br0" {
		t.Errorf("%q", got)
	}
}

// TestUndo removes what setup has written, and nothing else. A configuration of somebody else is
// kept with its keys.
func TestUndo(t *testing.T) {
	n, at := LocalHost{"b", "198.51.100.2", "br0", 0}, []string{"https://198.51.100.3:2379"}
	for _, changed := range []bool{false, true} {
		root := t.TempDir()
		all := append(HostFiles(n, &Grant{Endpoints: at}), WitnessFiles(Request{Name: "m", Address: "198.51.100.3"}, &Grant{})...)
		all = append(all, File{Path: "/etc/colod/mine.pem"})
		for _, f := range all {
			path := filepath.Join(root, f.Path)
			if changed && f.Path == Config {
				f.Data = append(f.Data, "notify: {command: [mail]}\n"...)
			}
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, f.Data, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		kept, err := UndoHost(root, n, at)
		if err != nil || (kept != "") != changed {
			t.Errorf("changed %t: kept %q, %v", changed, kept, err)
		}
		for _, want := range []bool{true, false} {
			if done, err := UndoWitness(root); done != want || err != nil {
				t.Errorf("witness: %t, %v; want %t", done, err, want)
			}
		}
		var left []string
		err = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				left = append(left, strings.TrimPrefix(path, root))
			}
			return err
		})
		want := []string{"/etc/colod/mine.pem", "/etc/default/etcd"}
		if changed {
			want = []string{"/etc/colod/ca.pem", "/etc/colod/colod.yaml.undone", "/etc/colod/etcd-ca.pem", "/etc/colod/etcd.key", "/etc/colod/etcd.pem",
				"/etc/colod/mine.pem", "/etc/colod/node.key", "/etc/colod/node.pem", "/etc/default/etcd"}
		}
		if err != nil || !slices.Equal(left, want) {
			t.Errorf("%v, %v is left, want %v", left, err, want)
		}
	}
}

// TestTimeoutForABond: a bond of this host, or of the first one, needs the longer timeout here.
func TestTimeoutForABond(t *testing.T) {
	for _, files := range [][]File{HostFiles(LocalHost{Timeout: 2 * time.Second}, &Grant{}), HostFiles(LocalHost{}, &Grant{Timeout: 2 * time.Second})} {
		if text := string(files[len(files)-1].Data); !strings.Contains(text, "\nheartbeat: {timeout: 2s}") {
			t.Error(text)
		}
	}
}

// TestUndoOnABond: a configuration in effect always has a heartbeat timeout, but setup writes one
// only for a bond. Neither file counts as edited.
func TestUndoOnABond(t *testing.T) {
	for _, written := range []time.Duration{0, 2 * time.Second} {
		root := t.TempDir()
		for _, f := range HostFiles(LocalHost{Name: "a", Timeout: written}, &Grant{}) {
			path := filepath.Join(root, f.Path)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, f.Data, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		if kept, err := UndoHost(root, LocalHost{Name: "a", Timeout: 2 * time.Second}, nil); kept != "" || err != nil {
			t.Errorf("with the timeout %s: %q is kept, %v", written, kept, err)
		}
	}
}
