package certs

import (
	"os"
	"path/filepath"
	"testing"

	"colod/internal/test/must"
)

// TestShared: an authority is recognised in a copy, and beside another one.
func TestShared(t *testing.T) {
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	for _, name := range []string{"one", "two"} {
		a, err := NewAuthority(name, 0)
		must.OK(t, err)
		must.OK(t, a.Save(in(name+".pem"), in(name+".key")))
	}
	one, err := os.ReadFile(in("one.pem"))
	must.OK(t, err)
	two, err := os.ReadFile(in("two.pem"))
	must.OK(t, err)
	must.OK(t, os.WriteFile(in("both.pem"), append(two, one...), 0o600))
	for _, c := range []struct {
		a, b string
		want bool
	}{{"one.pem", "one.pem", true}, {"one.pem", "two.pem", false}, {"one.pem", "both.pem", true}, {"none.pem", "x/../none.pem", true}, {"none.pem", "one.pem", false}} {
		if got := Shared(in(c.a), in(c.b)); got != c.want {
			t.Errorf("%s and %s: %v", c.a, c.b, got)
		}
	}
}
