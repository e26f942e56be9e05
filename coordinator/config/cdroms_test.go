package config

import (
	"slices"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// TestCDROMs: each mistake has its place and cure, and only a check for this host looks at the
// files.
func TestCDROMs(t *testing.T) {
	with := func(keys string) string { return strings.Replace(good, "name: guest1", "name: guest1\n    "+keys, 1) }
	c, err := Parse("x.yaml", []byte(with("cdroms: [/d/seed.iso, '/d/Debian 12, 1.iso']")))
	must.OK(t, err)
	if got := c.Pairs[0].CDROMs; !slices.Equal(got, []string{"/d/seed.iso", "/d/Debian 12, 1.iso"}) {
		t.Errorf("%q", got)
	}
	for _, p := range []struct{ keys, want string }{
		{"cdroms: [seed.iso]", `pairs[0].cdroms[0]: "seed.iso" is not an absolute path; write the path from / on`},
		{"cdroms: [/a, /a]", "pairs[0].cdroms[1]: /a is listed twice; list each CD image once"},
		{"cdroms: {a: b}", "pairs[0].cdroms: a list is expected here"},
		{"cdroms: [/a, /b, /c, /d, /e, /f, /g, /h, /i]", "pairs[0].cdroms: 9 CD images are listed; list at most 8"},
		{"cdroms: [/b/../a]\n    disks: [{path: /a, size: 1G}]", "pairs[0].cdroms[0]: /b/../a is also the image of disk 0 of VM guest1; list it either in disks or in cdroms"},
	} {
		if _, err := Parse("x.yaml", []byte(with(p.keys))); err == nil || !strings.Contains(err.Error(), p.want) {
			t.Errorf("%s: error:\n%v\nwant one with:\n%s", p.keys, err, p.want)
		}
	}
}
