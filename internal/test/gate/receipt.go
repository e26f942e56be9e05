package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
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
	Unit   string `json:"unit"`
	Commit string `json:"commit"`
	digests
	Seed       uint32    `json:"seed"`
	Go         string    `json:"go"`
	QEMU       string    `json:"qemu"`
	Processors int       `json:"processors"`
	Began      time.Time `json:"began"`
	Seconds    int       `json:"seconds"`
	Result     result    `json:"result"`
	Reason     string    `json:"reason,omitempty"` // the tests that have failed, or what the machine lacks
	Cause      string    `json:"cause,omitempty"`  // of a failure, as a person has written it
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

// receiptsFile has one receipt per line, so that those of two machines can be joined with cat.
const receiptsFile = ".ci/receipts.jsonl"

// nameLog returns the name of the attempt's log.
func (r *receipt) nameLog() string {
	return r.Began.Format("20060102-150405.000000-") + strings.ReplaceAll(r.Unit, "/", "-") + ".log"
}

// readReceipts returns the oldest first. A damaged one is an error, because it may be of a failure.
func readReceipts(path string) (all []receipt, err error) {
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for i, line := range strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n") {
		if strings.TrimSpace(line) == "" {
			continue
		}
		var r receipt
		if json.Unmarshal([]byte(line), &r) != nil || !slices.Contains([]result{passed, failed, notRun, stopped}, r.Result) {
			return nil, fmt.Errorf("%s:%d is no whole receipt: correct it, or take it from git", path, i+1)
		}
		r.Cause = strings.TrimSpace(r.Cause)
		all = addReceipt(all, r)
	}
	return all, nil
}

// addReceipt keeps the order. Of two receipts of one attempt, the one that says more stays.
func addReceipt(all []receipt, r receipt) []receipt {
	i, known := slices.BinarySearchFunc(all, r, func(a, b receipt) int { return cmp.Or(a.Began.Compare(b.Began), cmp.Compare(a.Unit, b.Unit)) })
	if !known {
		return slices.Insert(all, i, r)
	}
	if all[i].Result == stopped || r.Cause != "" {
		all[i] = r
	}
	return all
}

// outdates reports whether the file can do without an earlier receipt.
func (r *receipt) outdates(old receipt) bool {
	switch {
	case old.Unit != r.Unit || !old.Began.Before(r.Began):
		return false
	case old.Result == notRun:
		return r.Result != stopped
	}
	return r.Result == passed && (old.Result == passed || old.Code != r.Code)
}

// saveReceipt reads the file again, because a person or a run with other logs may have changed it.
func saveReceipt(path string, r receipt) ([]receipt, error) {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX); err != nil {
		return nil, err
	}
	all, err := readReceipts(path)
	if err != nil {
		return nil, err
	}
	all = addReceipt(slices.DeleteFunc(all, r.outdates), r)
	var text bytes.Buffer
	for _, r := range all {
		if err := json.NewEncoder(&text).Encode(r); err != nil {
			return nil, err
		}
	}
	return all, atomicfile.Write(path, text.Bytes(), 0o644)
}
