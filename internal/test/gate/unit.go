package main

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"strings"
)

// unit is a target of the Makefile that passes or fails as a whole.
type unit struct {
	name  string
	reads []string // kinds of files, beside the code
	owns  []string // beginnings of the paths of scripts that only their owners run
	needs string   // what the target probe/NEEDS must find; "" for nothing
	// kernel says that it runs Go tests on another kernel, so that it can make up for their skips.
	kernel bool
	key    string // digest of the files that it reads
}

// scriptPrefix and a script's path name the unit that runs it.
const scriptPrefix = "run/"

// fileKinds are the files that only some units read. The first match counts, and all others are code.
var fileKinds = []struct {
	name  string
	paths *regexp.Regexp
}{
	{"receipts", regexp.MustCompile(`^\.ci/receipts/[^/]+\.json$`)}, // on their way to another machine; no unit reads them
	{"scripts", regexp.MustCompile(`^\.ci/run$|^\.github/`)},
	{"e2e", regexp.MustCompile(`^internal/test/e2e/`)},
	{"tests", regexp.MustCompile(`_test\.go$|(^|/)testdata/|^coordinator/web/test/|^internal/test/gate/`)},
	{"players", regexp.MustCompile(`^internal/test/(stories|sim)/`)}, // only those two kinds import them
	{"pages", regexp.MustCompile(`\.md$|^docs/.*\.(svg|png)$|^bench/results/`)},
}

// parseUnits reads the output of make list-units, and of git ls-tree -rz for the same commit.
func parseUnits(list, tree string) ([]unit, error) {
	var units []unit
	isUnit := map[string]bool{}
	for line := range strings.Lines(list) {
		name, traits, _ := strings.Cut(strings.TrimSpace(line), " ")
		u := unit{name: name}
		if script, ok := strings.CutPrefix(name, scriptPrefix); ok {
			u.owns = []string{script}
		}
		for trait := range strings.FieldsSeq(traits) {
			switch need, isNeed := strings.CutPrefix(trait, "needs="); {
			case isNeed:
				u.needs = need
			case strings.Contains(trait, "/"):
				u.owns = append(u.owns, trait)
			case trait == "kernel":
				u.kernel = true
			case trait == "e2e", trait == "tests":
				u.reads = append(u.reads, trait, "players")
			case trait == "pages", trait == "scripts":
				u.reads = append(u.reads, trait)
			default:
				return nil, fmt.Errorf("make list-units: %s has the unknown trait %q", name, trait)
			}
		}
		if name == "" || isUnit[name] {
			return nil, fmt.Errorf("make list-units: the line %q has no name, or that of another one", line)
		}
		units, isUnit[name] = append(units, u), true
	}
	if len(units) == 0 {
		return nil, fmt.Errorf("make list-units prints no unit")
	}
	inputs := make([][]byte, len(units))
	for entry := range strings.SplitSeq(tree, "\x00") {
		_, path, _ := strings.Cut(entry, "\t")
		isOwner := func(u unit) bool {
			return slices.ContainsFunc(u.owns, func(start string) bool { return strings.HasPrefix(path, start) })
		}
		kind := classifyFile(path, slices.ContainsFunc(units, isOwner))
		for i, u := range units {
			if kind == "" || slices.Contains(u.reads, kind) || isOwner(u) {
				inputs[i] = append(inputs[i], entry+"\x00"...)
			}
		}
	}
	for i := range units {
		sum := sha256.Sum256(inputs[i])
		units[i].key = hex.EncodeToString(sum[:])
	}
	return units, nil
}

func classifyFile(path string, isOwned bool) string {
	if isOwned {
		return "scripts"
	}
	for _, kind := range fileKinds {
		if kind.paths.MatchString(path) {
			return kind.name
		}
	}
	return ""
}

// deriveSeed gives each attempt at the same files the same seed, so that a retry cannot draw an easier one.
func (u unit) deriveSeed() uint32 { return crc32.ChecksumIEEE([]byte(u.name+u.key))%1e9 + 1 }
