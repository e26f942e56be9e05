package config

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"colod/coordinator/config/policy"
	"colod/internal/test/must"
	"colod/internal/test/released"
)

// TestReleasedKeys: a file of a release means the same.
func TestReleasedKeys(t *testing.T) {
	var doc map[string]any
	must.OK(t, json.Unmarshal(Schema(), &doc))
	released.Keep(t, released.Lines(doc))
}

// TestReleasedHostsReadVMs: a spare host of a release refuses a VM with a key that it does not
// know. So if that release could read the configuration file, the spare is sent only keys that it
// knows.
func TestReleasedHostsReadVMs(t *testing.T) {
	known, err := os.ReadFile("testdata/released.txt")
	must.OK(t, err)
	c, err := Parse("x.yaml", []byte(good+"    disks: [{path: /d/image, size: 8G}]\n    tolerances: [{name: date, protocol: tcp, port: 80, header: Date}]\n"))
	must.OK(t, err)
	text, err := EncodePair(&c.Pairs[0])
	must.OK(t, err)
	var sent any
	must.OK(t, json.Unmarshal(text, &sent))
	var read func(at string, v any)
	read = func(at string, v any) {
		switch v := v.(type) {
		case map[string]any:
			for k, below := range v {
				key := at + "/properties/" + k
				if !strings.Contains(string(known), "\n"+key+"/") {
					t.Errorf("sent, and not known: %s", key)
				} else if k != "env" { // its keys are the VM's
					read(key, below)
				}
			}
		case []any:
			for _, item := range v {
				read(at+"/items", item)
			}
		}
	}
	read("/properties/pairs/items", sent)
}

// TestNewKeysAreKnownAsSuch: the previous release would refuse its file, or drop a VM's settings.
func TestNewKeysAreKnownAsSuch(t *testing.T) {
	known, err := os.ReadFile("testdata/released.txt")
	must.OK(t, err)
	for key := range new(Pair).ListValues() {
		path := "\n/properties/pairs/items/properties/" + strings.ReplaceAll(key, ".", "/properties/") + "/"
		if !strings.Contains(string(known), path) && !policy.IsNewer(key) {
			t.Errorf("no release has %s, and its row in package policy lacks newer: true", key)
		}
	}
}
