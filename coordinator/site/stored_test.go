package site

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"io"
	"testing"

	"colod/coordinator/config"
	"colod/internal/test/must"
	"colod/internal/test/stored"
)

func TestStoredSite(t *testing.T) {
	f := stored.Copy(t, "a/site")
	s, err := readState(&config.Config{StateDir: f.StateDir})
	if err != nil || s.Description["set//backup.keep"].Value != "2" {
		t.Fatalf("%+v, %v", s, err)
	}
	var packed []byte
	must.OK(t, json.Unmarshal(f.JSON(), &packed))
	z, err := gzip.NewReader(bytes.NewReader(packed))
	must.OK(t, err)
	want, err := io.ReadAll(z)
	must.OK(t, err)
	stored.CheckHas(t, s, want)
}

func TestStoredSiteKeys(t *testing.T) {
	f := stored.Copy(t, "a/site-keys")
	var s state
	s.recoverKeys(&config.Config{StateDir: f.StateDir}, nil)
	f.CheckWhole(t, s.Keys)
}
