package stored

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// TestEachFileHasAReader looks for the calls of Copy in all packages.
func TestEachFileHasAReader(t *testing.T) {
	call := regexp.MustCompile(`stored\.Copy\(t, "([^"]+)"\)`)
	isRead := map[string]bool{}
	must.OK(t, filepath.WalkDir("../../..", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.Name() != "stored_test.go" {
			return err
		}
		source, err := os.ReadFile(path)
		for _, match := range call.FindAllStringSubmatch(string(source), -1) {
			isRead[match[1]] = true
		}
		return err
	}))
	must.OK(t, filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if name := strings.TrimPrefix(path, root+"/"); err == nil && !entry.IsDir() && !isRead[name] {
			t.Errorf("no stored_test.go opens %s with its reader", name)
		}
		return err
	}))
}

func TestFindLost(t *testing.T) {
	want := decode(t, []byte(`{"a":[{"ns":1799408044122345896}],"b":true}`))
	for got, isWhole := range map[string]bool{
		`{"a":[{"ns":1799408044122345896,"new":1}],"b":true}`: true,
		`{"a":[{"ns":1799408044122345897}],"b":true}`:         false,
		`{"a":[{"ns":1799408044122345896}],"c":true}`:         false,
		`{"a":[],"b":true}`: false,
		`null`:              false,
	} {
		if lost := findLost("", decode(t, []byte(got)), want); (lost == "") != isWhole {
			t.Errorf("%s: lost %q", got, lost)
		}
	}
}
