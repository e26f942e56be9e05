package config

import (
	"bytes"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// A description keeps its text as a setting and in a file, and stays out of the entry that hosts share.
func TestDescriptionIsKept(t *testing.T) {
	p, err := CheckPair("entry", []byte(`{name: web1, nodes: [{name: a, address: "192.0.2.1:7420"}, {name: b, address: "192.0.2.2:7420"}],
network: {bridge: br0, tap: vm0, mac: "52:54:00:00:00:01"}, vm: {memory: 64M}}`))
	must.OK(t, err)
	shared, err := EncodePair(p)
	must.OK(t, err)
	for _, text := range []string{
		"Shop: <b>\"new\"</b> & 'old' # 100%\n\n\tC:\\new\\u0041, Büro 😀 ", "null", "+2G", "[a, b]", "a\u2028b\u0085c\x7f\x1b[2J", strings.Repeat("x", MaxDescription),
	} {
		must.OK(t, p.SetValue("description", text))
		read, err := CheckPair("entry", []byte(strings.Replace(FormatEntry(p), "  - ", "    ", 1)))
		if must.OK(t, err); read.Description != text {
			t.Errorf("%.80q has become %.80q", text, read.Description)
		}
		if now, _ := EncodePair(p); !bytes.Equal(now, shared) || bytes.Contains(now, []byte("description")) {
			t.Errorf("the shared entry is %s", now)
		}
	}
	if p.SetValue("description", strings.Repeat("x", MaxDescription+1)) == nil {
		t.Error("a description of any length is accepted")
	}
}
