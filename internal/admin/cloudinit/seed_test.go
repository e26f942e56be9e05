package cloudinit

import (
	"bytes"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kdomanski/iso9660"

	"colod/internal/test/must"
)

const key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8g"

func writeFile(t testing.TB, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	must.OK(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func TestRefusals(t *testing.T) {
	keys := func(text string) Options { return Options{KeyFiles: []string{writeFile(t, text)}} }
	for want, o := range map[string]Options{
		"private key":             keys("-----BEGIN OPENSSH PRIVATE KEY-----\n"),
		"line 2 is no public key": keys(key + "\n" + key[:40]),
		"it has no key":           keys("# none\n"),
		"more than":               keys(strings.Repeat("#", maxFile+1)),
		"no such file":            {UserDataFile: "/nowhere"},
		"would ignore":            {UserDataFile: writeFile(t, "packages: [nginx]\n")},
		"length of its prefix":    {Address: "192.0.2.7"},
		"need --address":          {Gateway: "192.0.2.1"},
		"same kind":               {Address: "192.0.2.7/24", Gateway: "2001:db8::1"},
		"--dns example.org":       {Address: "192.0.2.7/24", DNS: []string{"example.org"}},
	} {
		if _, err := Read(o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// TestFilesOfWindows also has a comment that would end a text in YAML.
func TestFilesOfWindows(t *testing.T) {
	s, err := Read(Options{
		KeyFiles: []string{writeFile(t, "\ufeff"+key+` a": b`+"\r\n")}, UserDataFile: writeFile(t, "\ufeff#!/bin/sh\r\ntrue\r\n"), Address: "192.0.2.7/24", Gateway: "192.0.2.1",
	})
	must.OK(t, err)
	var cd bytes.Buffer
	must.OK(t, s.Write(&cd, "web_1", net.HardwareAddr{0x52, 0x54, 0, 1, 2, 3}))
	image, err := iso9660.OpenImage(bytes.NewReader(cd.Bytes()))
	must.OK(t, err)
	root, err := image.RootDir()
	must.OK(t, err)
	files, err := root.GetChildren()
	must.OK(t, err)
	want := map[string]string{
		"user-data": "#!/bin/sh\ntrue\n",
		"meta-data": `"local-hostname":"web-1","public-keys":["` + key + ` a\": b"]}`,
		"network-config": `{"addresses":["192.0.2.7/24"],"match":{"macaddress":"52:54:00:01:02:03"},"nameservers":{"addresses":["192.0.2.1"]},` +
			`"routes":[{"to":"0.0.0.0/0","via":"192.0.2.1"}],"set-name":"eth0"}},"version":2}`,
	}
	for _, f := range files {
		if text, _ := io.ReadAll(f.Reader()); want[f.Name()] == "" || !strings.HasSuffix(string(text), want[f.Name()]) {
			t.Errorf("%s has %q", f.Name(), text)
		}
	}
	if label, _ := image.Label(); label != "cidata" || len(files) != len(want) {
		t.Errorf("the CD %q has %d files", label, len(files))
	}
}
