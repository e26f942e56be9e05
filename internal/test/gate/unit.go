package main

import (
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"io"
	"regexp"
	"slices"
	"strings"
)

// unit is a target of the Makefile that passes or fails as a whole.
type unit struct {
	name  string
	core  bool     // it must pass at the signed code
	reads []string // kinds of files, beside the code
	owns  []string // beginnings of the paths of its own files
	needs string   // what the target probe/NEEDS must find; "" for nothing
	// kernel says that it runs Go tests on another kernel, so that it can make up for their skips.
	kernel bool
	digests
}

// digests identify a unit's files in one commit.
type digests struct {
	Key  string `json:"key"`  // all that it reads. A pass of the core holds while they stay
	Code string `json:"code"` // the same without pages. A failure holds while they stay
	Own  string `json:"own"`  // its own files. A pass outside the core holds while they stay
}

// fileKinds are the files that only some units read. The first match counts, and all others are code.
var fileKinds = []struct {
	name  string
	paths *regexp.Regexp
}{
	{"receipts", regexp.MustCompile(`^\.ci/receipts`)}, // no unit reads them
	{"e2e", regexp.MustCompile(`^cmd/internal/test/e2e/`)},
	{"tests", regexp.MustCompile(`_test\.go$|(^|/)testdata/|^coordinator/web/test/|^internal/test/gate/`)},
	{"players", regexp.MustCompile(`^internal/test/(stories|sim)/`)}, // only those two kinds import them
	{"pages", regexp.MustCompile(`\.md$|^docs/.*\.(svg|png)$|^bench/results/`)},
	{"scripts", regexp.MustCompile(`^\.ci/run$|^\.github/|^deploy/(test/|check\.sh$|(libvirt|ocf)/.*\.sh$)|^docs/dev/model/`)},
	{"assets", regexp.MustCompile(`^coordinator/web/assets/`)},
}

// parseUnit reads a line of make list-units.
func parseUnit(line string) (unit, error) {
	name, traits, _ := strings.Cut(strings.TrimSpace(line), " ")
	u := unit{name: name}
	for trait := range strings.FieldsSeq(traits) {
		switch need, isNeed := strings.CutPrefix(trait, "needs="); {
		case isNeed:
			u.needs = need
		case strings.Contains(trait, "/"):
			u.owns = append(u.owns, trait)
		case trait == "core":
			u.core = true
		case trait == "kernel":
			u.kernel = true
		case trait == "e2e", trait == "tests":
			u.reads = append(u.reads, trait, "players")
		case trait == "pages", trait == "scripts", trait == "assets":
			u.reads = append(u.reads, trait)
		default:
			return u, fmt.Errorf("%s has the unknown trait %q", name, trait)
		}
	}
	if !u.core && len(u.owns) == 0 {
		return u, fmt.Errorf("%q is not in the core and has no own files, so it would never be due", name)
	}
	return u, nil
}

// parseUnits reads the output of make list-units, and of git ls-tree -rz for the same commit.
func parseUnits(list, tree string) ([]unit, error) {
	var files []file
	for entry := range strings.SplitSeq(tree, "\x00") {
		_, path, _ := strings.Cut(entry, "\t")
		files = append(files, file{entry + "\x00", path, classifyFile(path)})
	}
	var units []unit
	for line := range strings.Lines(list) {
		u, err := parseUnit(line)
		if err != nil {
			return nil, fmt.Errorf("make list-units: %w", err)
		}
		if slices.ContainsFunc(units, func(other unit) bool { return other.name == u.name }) {
			return nil, fmt.Errorf("make list-units names %s twice", u.name)
		}
		u.digests = u.digestFiles(files)
		units = append(units, u)
	}
	if len(units) == 0 {
		return nil, fmt.Errorf("make list-units prints no unit")
	}
	return units, nil
}

// file is an entry of git ls-tree. The kind of code is "".
type file struct{ entry, path, kind string }

func classifyFile(path string) string {
	for _, kind := range fileKinds {
		if kind.paths.MatchString(path) {
			return kind.name
		}
	}
	return ""
}

func (u unit) digestFiles(files []file) digests {
	digest := func(counts func(file) bool) string {
		sum := sha256.New()
		for _, f := range files {
			if counts(f) {
				io.WriteString(sum, f.entry)
			}
		}
		return fmt.Sprintf("%.8x", sum.Sum(nil))
	}
	isOwn := func(f file) bool {
		return f.kind != "pages" && slices.ContainsFunc(u.owns, func(start string) bool { return strings.HasPrefix(f.path, start) })
	}
	isRead := func(f file) bool { return f.kind == "" || slices.Contains(u.reads, f.kind) || isOwn(f) }
	return digests{Key: digest(isRead), Code: digest(func(f file) bool { return f.kind != "pages" && isRead(f) }), Own: digest(isOwn)}
}

// deriveSeed gives each attempt at the same code the same seed, so that a retry cannot draw an easier one.
func (u unit) deriveSeed() uint32 { return crc32.ChecksumIEEE([]byte(u.name+u.Code))%1e9 + 1 }
