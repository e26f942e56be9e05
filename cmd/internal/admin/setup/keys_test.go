package setup

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// newReadyCluster returns the cluster of host b, whose first host was a.
func newReadyCluster(t *testing.T) *Cluster {
	t.Helper()
	c, dir := NewCluster("b"), t.TempDir()
	c.Group = "a"
	var err error
	c.Hosts, err = MakeAuthority(filepath.Join(dir, "nodes"), HostsAuthority)
	must.OK(t, err)
	c.Members, err = MakeAuthority(filepath.Join(dir, "etcd"), EtcdAuthority)
	must.OK(t, err)
	must.OK(t, c.Ready([]string{"https://198.51.100.3:2379"}, func(*Grant) error { return nil }))
	return c
}

func TestWhoGetsTheKeys(t *testing.T) {
	c := newReadyCluster(t)
	c.Connected = func() []string { return []string{"up"} }
	for i, tc := range []struct {
		role  Role
		name  string
		gets  bool
		first string
	}{
		{Host, "new", true, "b"},
		{Witness, "m", false, "a"}, // the witness knows the hosts by their first name
		{Share, "up", true, "b"},
	} {
		g, err := c.Give(t.Context(), tc.role, Request{Name: tc.name, Address: fmt.Sprint("198.51.100.", 9+i)}, nil)
		must.OK(t, err)
		if (g.Keys != nil) != tc.gets || g.First != tc.first {
			t.Errorf("%s %s: keys %v, first %q", tc.role, tc.name, g.Keys != nil, g.First)
		}
	}
	if _, err := c.Give(t.Context(), Share, Request{Name: "stranger"}, nil); err == nil {
		t.Error("a host that is not connected gets the keys")
	}
}

func TestSaveKeys(t *testing.T) {
	c, dir := newReadyCluster(t), filepath.Join(t.TempDir(), "colod-ca")
	must.OK(t, c.Keys().Save(dir))
	must.OK(t, c.Keys().Save(dir))
	must.OK(t, filepath.Walk(dir, func(path string, st fs.FileInfo, err error) error {
		if err == nil && st.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %v", path, st.Mode())
		}
		return err
	}))
	if err := newReadyCluster(t).Keys().Save(dir); err == nil || !strings.Contains(err.Error(), "another setup") {
		t.Errorf("over other authorities: %v", err)
	}
	for name, want := range map[string]*Authority{"nodes": c.Hosts, "etcd": c.Members} {
		if a, err := OpenAuthority(filepath.Join(dir, name)); err != nil || !a.a.Key.Equal(want.a.Key) {
			t.Errorf("%s is not the authority that was saved: %v", name, err)
		}
	}
	if group := ReadGroup(dir); group != "a" {
		t.Errorf("group %q", group)
	}
}

func TestReplacement(t *testing.T) {
	c := newReadyCluster(t)
	c.Lost = func() map[string]string { return map[string]string{"a": "198.51.100.1"} }
	for r, want := range map[Request]string{
		{Name: "a", Address: "198.51.100.1"}: "",
		{Name: "c", Address: "198.51.100.9"}: "",
		{Name: "a", Address: "198.51.100.9"}: "give this machine the address 198.51.100.1",
		{Name: "c", Address: "198.51.100.1"}: "--name a",
	} {
		if _, err := c.Give(t.Context(), Host, r, nil); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s at %s: %v; want %q", r.Name, r.Address, err, want)
		}
	}
}
