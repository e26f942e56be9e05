package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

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

// failureSigns find what has failed in a log, the most exact first.
var failureSigns = []*regexp.Regexp{
	regexp.MustCompile(`(?m)^\s*--- FAIL: (\S+)`),
	regexp.MustCompile(`(?m)^\t\t(Test\S+) \(\w+\)$`),     // it ran at the time limit of go test
	regexp.MustCompile(`(?m)^FAIL\t(\S+)`),                // a package that has crashed, or does not compile
	regexp.MustCompile(`(?m)^FAILED +(.+)`),               // deploy/check.sh
	regexp.MustCompile(`(?s).*\n== ([^\n]+) \(\d+ s\)\n`), // the last step of a script
	regexp.MustCompile(`(?m)^(.+)\n+make\S*: \*\*\*`),     // else the last words
}

// maxNamed is how many failed tests a receipt names.
const maxNamed = 10

// nameFailure returns the tests that have failed, because the log stays on its machine.
func nameFailure(log string) string {
	for _, sign := range failureSigns {
		var names []string
		for _, m := range sign.FindAllStringSubmatch(log, -1) {
			names = slices.DeleteFunc(names, func(parent string) bool { return strings.HasPrefix(m[1]+"/", parent+"/") })
			names = append(names, fmt.Sprintf("%.160s", m[1]))
		}
		if len(names) > maxNamed {
			names = append(names[:maxNamed], fmt.Sprintf("and %d more", len(names)-maxNamed))
		}
		if len(names) > 0 {
			return strings.Join(names, ", ")
		}
	}
	return "its log names no test"
}
