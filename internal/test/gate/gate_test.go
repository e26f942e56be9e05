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
	@printf '%s\n' code 'manual pages deploy/b' 'run/a.sh' 'kvm needs=kvm' 'debian kernel deploy/b.sh'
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
	p := project{t, t.TempDir()}
	must.OK(t, os.MkdirAll(p.home+"/top/deploy", 0o700))
	must.OK(t, os.WriteFile(p.home+"/top/Makefile", []byte(makefile), 0o600))
	must.OK(t, os.WriteFile(p.home+"/top/deploy/release.sh", []byte("#!/bin/sh\nmkdir $3; cp $2 $5 $3"), 0o700))
	p.runShell(`git init -q; mkdir ~/tmp; echo 'echo missing: no device' >~/probe; printf 'dist\nreceipts\n' >.gitignore`)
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
		"README.md": "manual", "a.sh": "run/a.sh", "x_test.go": "", "code.go": allUnits, "sourced.sh": allUnits,
		"deploy/b.sh": "manual debian", "deploy/b.c": "manual",
	} {
		p.commitChange(file)
		p.expectRun("", ran, true, "4 passed")
	}
	p.runShell(`mkdir -p .ci/receipts; cp receipts/*.json .ci/receipts; git add -f .ci`)
	p.commitChange("x_test.go")
	p.runShell(`cd; mv top first; git clone -q first top; cp -r top/.ci/receipts top/`)
	p.expectRun("", "", true, "4 passed")
	p.runShell(`echo '{"unit": "co' >receipts/cut.json`)
	p.expectRun("", "", false, "cut.json is no whole receipt")
}

func TestStoriesAreReadByBothKindsOfTests(t *testing.T) {
	const list, file = "lab e2e\nunit tests\nplaybooks\n", "\tinternal/test/stories/play.go"
	before, err := parseUnits(list, "1"+file)
	must.OK(t, err)
	after, err := parseUnits(list, "2"+file)
	must.OK(t, err)
	for i, u := range after {
		if repeats := u.key != before[i].key; repeats != (u.name != "playbooks") {
			t.Errorf("%s repeats: %v", u.name, repeats)
		}
	}
}

func TestFailureKeepsFromSigning(t *testing.T) {
	p := newProject(t)
	p.runShell("echo false >~/manual")
	p.expectRun("", allUnits, false, "has failed")
	p.expectRun("-only code", "", false, "has failed")
	p.runShell("rm ~/manual")
	p.expectRun("", "manual", true, "attempts: 1 failed")
	p.runShell(`grep -q '"result": "failed"' dist/receipts.json; test $(grep -h seed receipts/*manual.json | sort -u | wc -l) = 1`)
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
	p.expectRun("-require kvm", "kvm", true, "5 passed")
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
	u := unit{name: "long", key: "new"}
	g := gate{units: []unit{u}, receipts: []receipt{{Unit: "long", Key: "old", Result: passed, Seconds: 600}}}
	if g.isDue(u, 9*time.Minute) || !g.isDue(u, 11*time.Minute) {
		t.Error("a unit of ten minutes must begin with eleven left, and not with nine")
	}
}

func FuzzGate(f *testing.F) {
	f.Add("a pages needs=kvm\n", "100644 blob 1\tREADME.md\x00")
	f.Add("--- SKIP: TestX\n", `{"result": "passed"}`)
	f.Fuzz(func(t *testing.T, list, other string) {
		dir := t.TempDir()
		must.OK(t, os.WriteFile(filepath.Join(dir, "r.json"), []byte(other), 0o600))
		new(receipt).readLog(list, true)
		units, _ := parseUnits(list, other)
		receipts, _ := readReceipts(dir)
		for _, row := range judgeUnits(units, receipts, nil) {
			if row.Result == passed {
				t.Errorf("%s has passed without its key", row.Unit)
			}
		}
	})
}
