package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"colod/internal/util/atomicfile"
)

type result string

const (
	passed result = "passed"
	failed result = "failed"
	notRun result = "not run here"
	// stopped is no result. A receipt has it while its attempt runs, and keeps it if that is killed.
	stopped result = "stopped"
)

// receipt is one attempt at a unit.
type receipt struct {
	Unit       string    `json:"unit"`
	Commit     string    `json:"commit"`
	Key        string    `json:"key"`
	Seed       uint32    `json:"seed"`
	Go         string    `json:"go"`
	QEMU       string    `json:"qemu"`
	Processors int       `json:"processors"`
	Began      time.Time `json:"began"`
	Seconds    int       `json:"seconds"`
	Result     result    `json:"result"`
	Reason     string    `json:"reason,omitempty"`
	Skipped    []skip    `json:"skipped,omitempty"`
	// OnlyProbed says that the unit itself has not begun.
	OnlyProbed bool `json:"only_probed,omitempty"`
	// Passed are the Go tests that have passed on another kernel.
	Passed []string `json:"passed,omitempty"`
}

// skip is a Go test that has not run.
type skip struct {
	Test   string `json:"test"`
	Reason string `json:"reason"`
}

// makePath returns the receipt's path without an ending. Those of two machines can share a directory.
func (r *receipt) makePath(dir string) string {
	return filepath.Join(dir, r.Began.Format("20060102-150405.000000-")+strings.ReplaceAll(r.Unit, "/", "-"))
}

func writeJSON(path string, v any) error {
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.Write(path, append(text, '\n'), 0o644)
}

// readReceipts returns the oldest first. A damaged one is an error, because it may be of a failure.
func readReceipts(dir string) ([]receipt, error) {
	files, err := os.ReadDir(dir)
	var all []receipt
	for _, f := range files {
		if filepath.Ext(f.Name()) != ".json" || f.Name()[0] == '.' {
			continue
		}
		var r receipt
		path := filepath.Join(dir, f.Name())
		text, err := os.ReadFile(path)
		if err = cmp.Or(err, json.Unmarshal(text, &r)); err != nil || !slices.Contains([]result{passed, failed, notRun, stopped}, r.Result) {
			return nil, fmt.Errorf("%s is no whole receipt: copy it again, or remove it", path)
		}
		all = append(all, r)
	}
	slices.SortStableFunc(all, func(a, b receipt) int { return a.Began.Compare(b.Began) })
	return all, err
}

var (
	testLine    = regexp.MustCompile(`^\s*(?:===|---) ([A-Z]+):? +(\S+)`)
	testMessage = regexp.MustCompile(`^\s+\w+\.go:\d+: (.*)`)
	qemuVersion = regexp.MustCompile(`^QEMU emulator version (\S+)`)
)

// readLog takes the skips from the output of go test -v, and QEMU's version from the first line that has one.
func (r *receipt) readLog(log string, withPasses bool) {
	test, said := "", map[string]string{}
	for line := range strings.Lines(log) {
		if m := testLine.FindStringSubmatch(line); m != nil {
			if test = m[2]; m[1] == "SKIP" {
				r.Skipped = append(r.Skipped, skip{test, said[test]})
			} else if m[1] == "PASS" && withPasses {
				r.Passed = append(r.Passed, test)
			}
		} else if m := testMessage.FindStringSubmatch(line); m != nil {
			said[test] = m[1]
		} else if m := qemuVersion.FindStringSubmatch(line); m != nil && r.QEMU == "" {
			r.QEMU = m[1]
		}
	}
}
