package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

func TestMain(m *testing.M) {
	if os.Getenv("AS_GATE") != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// The units of this project note that they ran, and do what files in $HOME say.
const makefile = `list-units:
	@printf '%s\n' 'code core' 'manual core pages assets deploy/test/b' 'run/a.sh deploy/test/a.sh' 'kvm core needs=kvm' 'debian kernel deploy/test/b.sh'
code manual run/a.sh kvm debian:
	@printf '$@ ' >>~/ran; test -z "$$COLOD_PROGRAM"; test ! -e ~/$@ || . ~/$@
probe/kvm:
	@. ~/probe
build:
	@mkdir bin; cp code.go bin/colod
`

// project is a small repository with real commits.
type project struct {
	t    *testing.T
	home string
}

func newProject(t *testing.T) project {
	need.Programs(t, "git", "make", "pgrep", "flock")
	p := project{t, t.TempDir()}
	must.OK(t, os.MkdirAll(p.home+"/top/deploy", 0o700))
	must.OK(t, os.WriteFile(p.home+"/top/Makefile", []byte(makefile), 0o600))
	must.OK(t, os.WriteFile(p.home+"/top/deploy/release.sh", []byte("#!/bin/sh\nmkdir $3; cp $2 $5 $3"), 0o700))
	p.runShell(`git init -q; mkdir -p ~/tmp .ci deploy/test coordinator/web/assets; touch .ci/run; echo 'echo missing: no device' >~/probe; printf 'dist\nreceipts\n' >.gitignore`)
	p.commitChange("code.go")
	return p
}

func (p project) makeCommand(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = p.home+"/top", append(os.Environ(), "AS_GATE=1", "COLOD_PROGRAM=other", "HOME="+p.home, "TMPDIR="+p.home+"/tmp")
	return cmd
}

func (p project) runShell(script string) string {
	p.t.Helper()
	out, err := p.makeCommand("bash", "-ec", script).CombinedOutput()
	if err != nil {
		p.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (p project) commitChange(file string) {
	p.runShell(`echo line >>` + file + `; git add -A; git -c user.name=test -c user.email=test@example.org commit -qm change`)
}

// expectRun checks which units a release runs, whether it is signed, and a part of its output.
func (p project) expectRun(flags, ran string, signed bool, says string) {
	p.t.Helper()
	p.runShell(`rm -rf dist; : >~/ran`)
	out, err := p.makeCommand(os.Args[0], strings.Fields("-key key -version 1.0.0 "+flags)...).CombinedOutput()
	_, missing := os.Stat(p.home + "/top/dist/colod")
	if got := p.runShell("cat ~/ran; ls ~/tmp"); got != ran || (err == nil) != signed || (missing == nil) != signed || !strings.Contains(string(out), says) {
		p.t.Fatalf("ran %q, want %q; %v, want signed %v and %q in:\n%s", got, ran, err, signed, says, out)
	}
}

const allUnits = "code manual run/a.sh debian"

func TestOnlyReadersOfAChangeRepeat(t *testing.T) {
	p := newProject(t)
	p.expectRun("-for 0", "", false, "5 to do")
	p.expectRun("-only code", "code", false, "4 to do")
	p.expectRun("", "manual run/a.sh debian", true, "it needs kvm: no device")
	for file, ran := range map[string]string{
		"README.md": "manual", "deploy/test/a.sh": "run/a.sh", "x_test.go": "", "code.go": "code manual", "coordinator/web/assets/vm.js": "manual",
		"deploy/test/b.sh": "manual debian", "deploy/test/b.c": "manual",
	} {
		p.commitChange(file)
		p.expectRun("", ran, true, "4 passed")
	}
	p.commitChange("x_test.go")
	p.runShell(`cd; mv top first; git clone -q first top; test $(wc -l <top/.ci/receipts.jsonl) = 5`)
	p.expectRun("", "", true, "4 passed")
	p.runShell(`cat ../first/.ci/receipts.jsonl >>.ci/receipts.jsonl`)
	p.expectRun("", "", true, "4 passed")
	p.runShell(`echo '{"unit": "co' >>.ci/receipts.jsonl`)
	p.expectRun("", "", false, "receipts.jsonl:6 is no whole receipt")
}

func TestOldPassIsSignedWithItsCommit(t *testing.T) {
	p := newProject(t)
	first := p.runShell("git rev-parse HEAD")
	p.expectRun("-only debian", "debian", false, "4 to do")
	p.expectRun("", "code manual run/a.sh", true, "4 passed")
	p.commitChange("code.go")
	p.expectRun("", "code manual", true, "2 passes are of earlier code")
	p.runShell(`sed -n '/"results"/,$p' dist/receipts.json | grep -A2 '"debian"' | grep -q ` + first)
	p.expectRun("-all -for 0", "", false, "not finished")
	p.expectRun("-all", "debian run/a.sh", true, "4 passed")
	p.expectRun("-all", "", true, "4 passed")

	// A failure makes the unit due, although its own files stay.
	p.commitChange("code.go")
	p.runShell("echo false >~/debian")
	p.expectRun("-all -only debian", "debian", false, "1 failed")
	p.commitChange("code.go")
	p.runShell("rm ~/debian")
	p.expectRun("", "code manual debian", true, "4 passed")
}

// TestCostFollowsTheChange uses this project's own units.
func TestCostFollowsTheChange(t *testing.T) {
	need.Programs(t, "make")
	cmd := exec.Command("make", "-s", "-C", "../../..", "list-units")
	cmd.Env = append(os.Environ(), "MAKEFLAGS=")
	list, err := readOutput(cmd)
	must.OK(t, err)
	for file, want := range map[string]int{"coordinator/web/assets/vm.js": 3, "qmp/disk/graph.go": strings.Count(list, " core")} {
		before, err := parseUnits(list, "1\t"+file)
		must.OK(t, err)
		var g gate
		for _, u := range before {
			g.receipts = append(g.receipts, receipt{Unit: u.name, digests: u.digests, Result: passed})
		}
		g.units, err = parseUnits(list, "2\t"+file)
		must.OK(t, err)
		if due := g.queueUnits(); len(due) != want || 2*len(due) > len(before) {
			t.Errorf("%s makes %d of %d units due, want %d and at most half", file, len(due), len(before), want)
		}
	}
}

func TestFailureIsNamed(t *testing.T) {
	for log, want := range map[string]string{
		"--- FAIL: TestA (1s)\n    --- FAIL: TestA/x (1s)\n--- FAIL: TestAB (0s)\nFAIL\tcolod/qmp\t1s": "TestA/x, TestAB",
		"panic: test timed out\n\trunning tests:\n\t\tTestSlow (10m0s)\n\nFAIL\tcolod/qmp\t600s":       "TestSlow",
		"FAIL\tcolod/qmp [build failed]":                                                   "colod/qmp",
		"ok      units\nFAILED  scripts: shellcheck":                                       "scripts: shellcheck",
		"setup.sh\n== hosts (1 s)\n== the witness (9 s)\nsetup.sh: no answer\nits journal": "the witness",
		"go vet\na.go:1: unused":                                                           "a.go:1: unused",
	} {
		if got := nameFailure(log + "\nmake: *** [Makefile:1: unit] Error 1\n"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestStoriesAreReadByBothKindsOfTests(t *testing.T) {
	const list, file = "lab core e2e\nunit core tests\nplaybooks core\n", "\tinternal/test/stories/play.go"
	before, err := parseUnits(list, "1"+file)
	must.OK(t, err)
	after, err := parseUnits(list, "2"+file)
	must.OK(t, err)
	for i, u := range after {
		if repeats := u.Key != before[i].Key; repeats != (u.name != "playbooks") {
			t.Errorf("%s repeats: %v", u.name, repeats)
		}
	}
}

func TestFailureKeepsFromSigning(t *testing.T) {
	p := newProject(t)
	p.runShell(`echo "echo '--- FAIL: TestRace (1s)'; false" >~/manual`)
	p.expectRun("", allUnits, false, "has failed")
	p.expectRun("-only code", "", false, "has failed")
	p.runShell("rm ~/manual")
	p.expectRun("", "manual", false, "TestRace had failed with this code")
	p.expectRun("", "", false, "TestRace had failed with this code")
	p.commitChange("README.md")
	p.expectRun("", "manual", false, "TestRace had failed with this code")
	p.runShell(`sed -i '/"failed"/s/}$/, "cause": "the disk was full"}/' .ci/receipts.jsonl`)
	p.expectRun("", "", true, "TestRace had failed: the disk was full (attempts: 1 failed")
	p.runShell(`grep -q '"cause": "the disk was full"' dist/receipts.json; test $(grep manual .ci/receipts.jsonl | grep -o 'seed":[0-9]*' | sort -u | wc -l) = 1`)
}

func TestChangeDuringTheRunStaysOut(t *testing.T) {
	p := newProject(t)
	p.runShell(`echo 'echo untested | tee code.go >~/top/code.go; git -C ~/top -c user.name=t -c user.email=t commit -qam late; touch ~/top/new' >~/code`)
	p.expectRun("", allUnits, true, "signed")
	if got := p.runShell("cat dist/colod"); got != "line" {
		t.Errorf("the release has %q", got)
	}
	p.expectRun("", "", false, "not committed")
}

func TestNotRunHere(t *testing.T) {
	p := newProject(t)
	p.runShell(`for n in Bond Root; do echo "printf '=== RUN   Test$n\n    a_test.go:1: needs $n\n--- SKIP: Test$n (0.00s)\n'"; done >~/code
		echo "echo '--- PASS: TestBond (1s)'" >~/debian; echo "echo '--- PASS: TestRoot (1s)'" >~/manual`)
	p.expectRun("", allUnits, true, "TestRoot: needs Root")
	p.expectRun("", "", true, "2 not run here")
	p.expectRun("-require KVM", "", false, "required, but not run here: it needs kvm")
	p.expectRun("-require kmv", "", false, "no unit needs that")
	p.runShell("echo false >~/probe")
	p.expectRun("", "", false, "1 failed")
	p.runShell("echo echo missing: no device >~/probe")
	p.expectRun("", "", true, "attempts: 1 failed")
	p.runShell("echo true >~/probe; echo false >~/kvm")
	p.expectRun("", "kvm", false, "1 failed")
	p.runShell("echo echo missing: no device >~/probe")
	p.expectRun("", "", false, "1 failed")
	p.runShell("echo true >~/probe; rm ~/kvm")
	p.commitChange("code.go")
	p.expectRun("-require kvm", "code manual kvm", true, "5 passed")
	p.expectRun("-require all", "code", false, "TestRoot: required")
}

func TestKilledRunClearsUpAndContinues(t *testing.T) {
	p := newProject(t)
	p.runShell(`echo 'bash -c "trap \"sleep 0.3; rm ~/trace\" EXIT; touch ~/trace; sleep 600"; true' >~/manual`)
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGINT} {
		cmd := p.makeCommand(os.Args[0])
		must.OK(t, cmd.Start())
		p.runShell(`timeout 60 sh -c 'until [ -e ~/trace ]; do sleep 0.05; done'`)
		if out, _ := p.makeCommand(os.Args[0]).CombinedOutput(); !strings.Contains(string(out), "another run") {
			t.Errorf("a second run says %s", out)
		}
		must.OK(t, cmd.Process.Signal(signal))
		if cmd.Wait() == nil {
			t.Error("an unfinished run has succeeded")
		}
		p.runShell(`flock -w 60 receipts test ! -e ~/trace`)
	}
	p.runShell("rm ~/manual")
	p.expectRun("", "manual run/a.sh debian", true, "0 failed, 2 stopped")
}

func TestUnitThatCannotEndInTimeWaits(t *testing.T) {
	u := unit{name: "long", core: true, digests: digests{Key: "new"}}
	g := gate{units: []unit{u}, receipts: []receipt{{Unit: "long", Result: passed, Seconds: 600}}}
	if g.canEnd(u, 9*time.Minute) || !g.canEnd(u, 11*time.Minute) {
		t.Error("a unit of ten minutes must begin with eleven left, and not with nine")
	}
}

func FuzzGate(f *testing.F) {
	f.Add("a core pages needs=kvm\n", "100644 blob 1\tREADME.md\x00")
	f.Add("--- SKIP: TestX\n", `{"result": "passed"}`)
	f.Fuzz(func(t *testing.T, list, other string) {
		dir := t.TempDir()
		must.OK(t, os.WriteFile(filepath.Join(dir, "r.json"), []byte(other), 0o600))
		new(receipt).readLog(list, true)
		nameFailure(list)
		units, _ := parseUnits(list, other)
		receipts, _ := readReceipts(filepath.Join(dir, "r.json"))
		for _, row := range judgeUnits(units, receipts, nil) {
			if row.Result == passed {
				t.Errorf("%s has passed without its key", row.Unit)
			}
		}
	})
}
