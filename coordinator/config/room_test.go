package config

import (
	"reflect"
	"testing"

	"colod/internal/test/must"
)

func TestRoom(t *testing.T) {
	for _, c := range []struct {
		text        string
		small, huge Size // of a VM with 256 MiB and one with 1 TiB
		again       string
	}{
		{"auto", 64 << 20, 256 << 20, "auto"},
		{" Auto", 64 << 20, 256 << 20, "auto"},
		{"0M", 0, 0, "0M"},
		{"32M", 32 << 20, 32 << 20, "32M"},
		{"1GiB", 1 << 30, 1 << 30, "1G"},
	} {
		r, err := ParseRoom(c.text)
		if err != nil {
			t.Errorf("%q: %v", c.text, err)
			continue
		}
		if got, want := [2]Size{r.For(256 << 20), r.For(1 << 40)}, [2]Size{c.small, c.huge}; got != want || r.String() != c.again {
			t.Errorf("%q is %v, with %v; want %v", c.text, r, got, want)
		}
	}
	for _, bad := range []string{"", "64", "-1M", "lots", "automatic"} {
		if r, err := ParseRoom(bad); err == nil {
			t.Errorf("%q is taken as %v", bad, r)
		}
	}
}

// TestRoomOfAnotherHost: what is passed on to a host is the same there. The key is left out while
// it has its default.
func TestRoomOfAnotherHost(t *testing.T) {
	for _, text := range []string{"auto", "0M", "64M"} {
		r, err := ParseRoom(text)
		must.OK(t, err)
		out, _ := plain(reflect.ValueOf(State{Differences: r})).(map[string]any)
		got, there := out["differences"]
		if text == "auto" && there || text != "auto" && got != text {
			t.Errorf("%s is passed on as %v", text, got)
		}
	}
}
