package wizard

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"colod/cmd/internal/admin/setup"
	"colod/internal/certs"
	"colod/internal/test/must"
)

// makeCluster returns the cluster of a host with new authorities in dir.
func makeCluster(t *testing.T, name, dir string) *setup.Cluster {
	t.Helper()
	c := setup.NewCluster(name)
	var err error
	c.Hosts, err = setup.MakeAuthority(filepath.Join(dir, "nodes"), setup.HostsAuthority)
	must.OK(t, err)
	return c
}

// useHome returns the directory of the authorities in a new home directory.
func useHome(t *testing.T) string {
	t.Setenv("HOME", t.TempDir())
	dir, err := setup.FindCADir()
	must.OK(t, err)
	return dir
}

// TestGroupIsNotGuessed: a copy of authorities without a group does not say who made
// them.
func TestGroupIsNotGuessed(t *testing.T) {
	own := useHome(t)
	if group := (&Wizard{}).findGroup("a"); group != "a" {
		t.Errorf("on the host that made the authorities: %q", group)
	}
	w := &Wizard{Out: new(bytes.Buffer)}
	w.CADir = t.TempDir()
	c := makeCluster(t, "b", w.CADir)
	c.Group = w.findGroup("b")
	must.OK(t, w.saveKeys(c.Keys()))
	if group := (&Wizard{}).findGroup("b"); group != "" || !setup.IsShared(own) {
		t.Errorf("after --ca-dir: group %q, shared %v", group, setup.IsShared(own))
	}
	c.Group = "a" // from a host that knows it
	must.OK(t, w.saveKeys(c.Keys()))
	if group := w.findGroup("b"); group != "a" {
		t.Errorf("after --share: %q", group)
	}
}

// TestJoinAfterInterruptedSetup: colod setup was typed on the second host by mistake.
func TestJoinAfterInterruptedSetup(t *testing.T) {
	own, theirs := useHome(t), t.TempDir()
	makeCluster(t, "b", own)
	keys := makeCluster(t, "a", theirs).Keys()
	var shown bytes.Buffer
	w := &Wizard{Out: &shown}
	if w.saveKeys(keys) == nil {
		t.Fatal("the authorities of a configured host were replaced")
	}
	must.OK(t, w.saveKeysOnNewHost(keys))
	if !certs.Shared(filepath.Join(own, "nodes", "ca.pem"), filepath.Join(theirs, "nodes", "ca.pem")) {
		t.Error("the host lacks the authority of the site")
	}
	aside, _ := filepath.Glob(own + ".*")
	if len(aside) != 1 || !strings.Contains(shown.String(), aside[0]) {
		t.Fatalf("set aside: %v; it shows %q", aside, shown.String())
	}
	_, err := setup.OpenAuthority(filepath.Join(aside[0], "nodes"))
	must.OK(t, err)
}
