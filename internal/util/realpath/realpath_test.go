package realpath

import (
	"os"
	"path/filepath"
	"testing"

	"colod/internal/test/must"
)

func TestResolve(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	must.OK(t, err)
	must.OK(t, os.MkdirAll(dir+"/a/b", 0o700))
	for link, target := range map[string]string{"deep": "a/b", "whole": dir + "/deep", "dangling": "deep/new", "loop": "loop"} {
		must.OK(t, os.Symlink(target, filepath.Join(dir, link)))
	}
	for path, want := range map[string]string{
		"/a//b/": "/a/b", "/whole/x/y": "/a/b/x/y", "/dangling": "/a/b/new", "/deep/../x": "/a/x", "/loop": "/loop",
	} {
		if got := Resolve(dir + path); got != dir+want {
			t.Errorf("%s leads to %s, want %s", path, got, dir+want)
		}
	}
	if _, links := Trace(dir + "/whole/x"); len(links) != 2 {
		t.Errorf("links: %q", links)
	}
}
