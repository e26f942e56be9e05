package docs

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/released"
)

const (
	// withdrawnFile has the lines of testdata/released.txt that this version cannot offer.
	withdrawnFile = "testdata/withdrawn.txt"
	// addedFile has the exported names that no release has yet.
	addedFile = "testdata/added.txt"
	// withdrawnHeading begins the part of reference/releases.md that explains them.
	withdrawnHeading = "\n### Names that are gone or changed\n"
)

// TestReleasedGoAPI: a Go program that was written against a release finds its exported names, with
// the same types. Each exception is still needed, and its package is named in releases.md.
func TestReleasedGoAPI(t *testing.T) {
	api := loadOwnAPI(t)
	offers := matchAPI(api)

	present, promised := api.lines, readLines(t, "testdata/released.txt")
	for _, line := range promised {
		if offers(line) {
			present = append(present, line)
		}
	}

	page, err := os.ReadFile("reference/releases.md")
	must.OK(t, err)
	_, explained, _ := strings.Cut(string(page), withdrawnHeading)
	explained, _, _ = strings.Cut(explained, "\n#")
	for _, line := range readLines(t, withdrawnFile) {
		pkg, _, _ := strings.Cut(line, ".")
		switch {
		case !slices.Contains(promised, line):
			t.Errorf("%s has a line that no release had: %s", withdrawnFile, line)
		case offers(line):
			t.Errorf("%s has an exception that is no longer needed: %s", withdrawnFile, line)
		case !strings.Contains(explained, "`"+pkg+"`") && !strings.Contains(explained, "`colod/"+pkg+"`"):
			t.Errorf("reference/releases.md does not name the package of this exception: %s", line)
		}
		present = append(present, line)
	}
	released.Keep(t, present)
}

// TestNoNewExportedNames: a name outside internal/ is a promise for good, so each new one is listed
// by hand. A field or method of a new type needs no line of its own.
func TestNoNewExportedNames(t *testing.T) {
	promised := map[string]bool{}
	for _, line := range readLines(t, "testdata/released.txt") {
		name, _, _ := strings.Cut(line, " ")
		promised[name] = true
	}
	added, unused := readLines(t, addedFile), map[string]bool{}
	for _, name := range added {
		unused[name] = true
	}
	api := loadOwnAPI(t)
	for _, line := range api.lines {
		name, _, _ := strings.Cut(line, " ")
		owner := name[:strings.LastIndex(name, ".")]
		// The members of an alias are listed with its target, unless that is under an internal/.
		if target := api.aliases[owner]; promised[name] || target != "" && target != unnamable {
			continue
		}
		delete(unused, name)
		if !slices.Contains(added, name) && !slices.Contains(added, owner) {
			t.Errorf("%s is a new exported name: put it under an internal/, or on purpose into docs/%s", name, addedFile)
		}
	}
	for name := range unused {
		t.Errorf("docs/%s lists %s, which is released or gone", addedFile, name)
	}
}

// loadOwnAPI lists what other modules can use of this checkout.
func loadOwnAPI(t *testing.T) goAPI {
	t.Helper()
	var paths []string
	all := packages(t)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if isImportable(name) && !all[name].command {
			paths = append(paths, "colod/"+name)
		}
	}
	return loadAPI(t, "..", paths)
}

// matchAPI returns a function that reports whether api fulfils a line of a release.
func matchAPI(api goAPI) func(line string) bool {
	offered := map[string][]string{}
	for _, line := range api.lines {
		name, description, _ := strings.Cut(api.resolveAliases(line), " ")
		offered[name] = append(offered[name], description)
		// A struct's own field also serves as a promoted one, and a value's method as a pointer's.
		if strings.HasPrefix(description, "field ") {
			offered[name] = append(offered[name], "promoted "+description)
		} else if strings.HasPrefix(description, "method ") {
			offered[name] = append(offered[name], "pointer "+description)
		}
	}
	return func(line string) bool {
		name, description, _ := strings.Cut(api.resolveAliases(line), " ")
		if slices.Contains(offered[name], description) {
			return true
		}
		// A type that programs could not name may have become an exported one.
		pattern := unnamableWord.ReplaceAllLiteralString(regexp.QuoteMeta(description), "(_|"+qualifiedName.String()+")")
		return slices.ContainsFunc(offered[name], regexp.MustCompile("^"+pattern+"$").MatchString)
	}
}

var unnamableWord = regexp.MustCompile(`\b` + unnamable + `\b`)

// readLines returns the lines of a file, without empty ones and comments.
func readLines(t *testing.T, file string) []string {
	t.Helper()
	text, err := os.ReadFile(file)
	must.OK(t, err)
	return slices.DeleteFunc(strings.Split(string(text), "\n"), func(line string) bool {
		return line == "" || strings.HasPrefix(line, "#")
	})
}
