// Package stored gives tests the state files that a released colod has written in a lab.
// testdata/README says how they were made.
//
// Each file is opened by a test in the package of its reader, in a file named stored_test.go. This
// package's own test fails for a file that no such test names.
package stored

import (
	"bytes"
	"embed"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
)

//go:embed testdata/e72ed8ef
var embedded embed.FS

const root = "testdata/e72ed8ef"

// File is one file in a temporary copy of a host's state directory.
type File struct {
	StateDir string
	Path     string
	Dir      string // that holds the file
	Data     []byte
}

// Copy copies a host's state directory, and returns one file of the copy. name begins with the
// host, as in a/needed. It must be a literal, by which this package's test finds the call.
func Copy(t *testing.T, name string) File {
	t.Helper()
	host, rest, _ := strings.Cut(name, "/")
	files, err := fs.Sub(embedded, root+"/"+host)
	must.OK(t, err)
	f := File{StateDir: t.TempDir()}
	must.OK(t, os.CopyFS(f.StateDir, files))
	f.Path = filepath.Join(f.StateDir, rest)
	f.Dir = filepath.Dir(f.Path)
	f.Data, err = os.ReadFile(f.Path)
	must.OK(t, err)
	return f
}

// JSON returns the file's content as one JSON value. That is the value of a file of package
// statefile, the array of the lines of a log, or else the whole file.
func (f File) JSON() []byte {
	lines := bytes.Split(bytes.TrimSpace(f.Data), []byte("\n"))
	switch ending := filepath.Ext(f.Path); {
	case bytes.HasPrefix(f.Data, []byte("colod-")):
		return lines[1]
	case ending == ".jsonl" || ending == ".log":
		return fmt.Appendf(nil, "[%s]", bytes.Join(lines, []byte(",")))
	}
	return f.Data
}

// CheckWhole fails the test unless read, which a reader has returned, has every value of the file.
func (f File) CheckWhole(t *testing.T, read any) {
	t.Helper()
	CheckHas(t, read, f.JSON())
}

// CheckHas fails the test unless read, as JSON, has every value of want under the same name. It may
// have further members, because formats gain fields.
func CheckHas(t *testing.T, read any, want []byte) {
	t.Helper()
	got, err := json.Marshal(read)
	must.OK(t, err)
	if lost := findLost("", decode(t, got), decode(t, want)); lost != "" {
		t.Errorf("%T: %s", read, lost)
	}
}

func decode(t *testing.T, text []byte) (value any) {
	t.Helper()
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber() // a float64 would round times in nanoseconds
	must.OK(t, d.Decode(&value))
	return value
}

// findLost describes a value of want that got lacks. It returns "" if there is none.
func findLost(path string, got, want any) string {
	switch want := want.(type) {
	case map[string]any:
		if got, isObject := got.(map[string]any); isObject {
			for name, value := range want {
				if lost := findLost(path+"."+name, got[name], value); lost != "" {
					return lost
				}
			}
			return ""
		}
	case []any:
		if got, isArray := got.([]any); isArray && len(got) == len(want) {
			for i, value := range want {
				if lost := findLost(fmt.Sprintf("%s[%d]", path, i), got[i], value); lost != "" {
					return lost
				}
			}
			return ""
		}
	default:
		if got == want {
			return ""
		}
	}
	return fmt.Sprintf("%s was read as %v, but the file has %v", path, got, want)
}
