package cloudinit

import (
	"bytes"
	"io"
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
	for want, o := range map[string]Options{
		"no such file":                            {UserDataFile: "/nowhere"},
		"--network-config /nowhere":               {NetworkFile: "/nowhere"},
		"need --address":                          {Gateways: []string{"192.0.2.1"}},
		"replaces --address":                      {NetworkFile: "file", Addresses: []string{"192.0.2.7/24"}},
		"replaces --address, --gateway and --dns": {NetworkFile: "file", DNS: []string{"192.0.2.1"}},
	} {
		if _, err := Read(o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// TestFilesOfWindows also has a comment that would end a text in YAML.
func TestFilesOfWindows(t *testing.T) {
	s, err := Read(Options{
		KeyFiles: []string{writeFile(t, "\ufeff"+key+` a": b`+"\r\n")}, UserDataFile: writeFile(t, "\ufeff#!/bin/sh\r\ntrue\r\n"),
		NetworkFile: writeFile(t, "\ufeffnetwork:\r\n  config: disabled\r\n"),
	})
	must.OK(t, err)
	var cd bytes.Buffer
	must.OK(t, s.Write(&cd, "web_1"))
	image, err := iso9660.OpenImage(bytes.NewReader(cd.Bytes()))
	must.OK(t, err)
	root, err := image.RootDir()
	must.OK(t, err)
	files, err := root.GetChildren()
	must.OK(t, err)
	want := map[string]string{
		"user-data":      "#!/bin/sh\ntrue\n",
		"meta-data":      `"local-hostname":"web-1","public-keys":["` + key + ` a\": b"]}`,
		"vendor-data":    string(vendorData),
		"network-config": "network:\n  config: disabled\n",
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
