package docs

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// smallCheckout makes a repository with the real Makefile, tools and deploy/release.sh, and a trial
// key. Its units are cheap: each notes its name in $T/ran, and runs $T/UNIT.sh if that is there.
// The builders of the packages are stand-ins, because deploy/check.sh tests the real ones.
const smallCheckout = `
mkdir -p $T/src/{deploy/{deb,tarball,sbom},cmd/{colod,colod-capture}}
cp -r ../Makefile ../tools ../.gitignore $T/src
cp ../deploy/release.sh $T/src/deploy
head -n 3 ../go.mod >$T/src/go.mod
cd $T/src
echo 'package main; var version string; func main() { println(version) }' | tee {cmd/colod{,-capture},deploy/sbom}/main.go >/dev/null
script() { printf '#!/bin/sh -e\n%s\n' "$2" >$1; chmod +x $1; }
script deploy/deb/build.sh 'cp $2 $3/colod.deb; echo $3/colod.deb'
script deploy/tarball/build.sh ': >$3/SHA256SUMS'
script deploy/witness.sh 'echo $2 >$3'
sed -i 's,^probe/kvm:,probe/unused:,' tools/units.mk
cat >>tools/units.mk <<END
probe/kvm: ; @echo 'missing: no KVM'
CORE_UNITS = one lab/two three
OTHER_UNITS = other kvm/hardware
one lab/two three other:
	@echo \$@ >>$T/ran; [[ ! -e $T/\$(@F).sh ]] || source $T/\$(@F).sh
END
git init -q && git add -A && git -c user.name=test -c user.email=test@example.org commit -qm first
ssh-keygen -q -t ed25519 -N '' -f $T/key
`

// trialRelease is a small checkout in which a test types make.
type trialRelease struct {
	*testing.T
	dir string
}

func newTrialRelease(t *testing.T) trialRelease {
	need.Time(t)
	need.Programs(t, "make", "git", "ssh-keygen", "setpriv", "pgrep")
	t.Parallel()
	r := trialRelease{t, t.TempDir()}
	r.runScript(smallCheckout)
	return r
}

func (r trialRelease) runScript(script string) string {
	r.Helper()
	cmd := exec.Command("bash", "-ec", script)
	cmd.Env = append(os.Environ(), "T="+r.dir)
	out, err := cmd.CombinedOutput()
	if err != nil {
		r.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

func (r trialRelease) makeCommand(args string) *exec.Cmd {
	cmd := exec.Command("make", append(strings.Fields(args), "KEY=../key")...)
	cmd.Dir = filepath.Join(r.dir, "src")
	cmd.Env = append(os.Environ(), "MAKEFLAGS=", "FOR=", "ONLY=", "REQUIRE=", "RECEIPTS=receipts", "TMPDIR="+r.dir, "COLOD_PROGRAM=another")
	return cmd
}

// expect types make, and checks which units run. With a refusal, make must fail with that text, and
// build nothing.
func (r trialRelease) expect(args, units, refusal string) {
	r.Helper()
	r.runScript(": >$T/ran")
	out, err := r.makeCommand(args).CombinedOutput()
	if (err != nil) != (refusal != "") || !strings.Contains(string(out), refusal) {
		r.Fatalf("make %s: %v, want the refusal %q:\n%s", args, err, refusal, out)
	}
	if ran := strings.TrimSpace(r.runScript("paste -sd ' ' $T/ran")); ran != units {
		r.Fatalf("make %s has run %q, want %q:\n%s", args, ran, units, out)
	}
	if refusal != "" && r.exists("src/dist") {
		r.Fatalf("make %s has built a release:\n%s", args, out)
	}
}

func (r trialRelease) exists(pattern string) bool {
	found, _ := filepath.Glob(filepath.Join(r.dir, pattern)) // the patterns are valid
	return len(found) > 0
}

// expectSigned verifies the release, and compares its stamps with want.
func (r trialRelease) expectSigned(want ...string) {
	r.Helper()
	text := r.runScript(`cd $T/src/dist
		ssh-keygen -q -Y verify -f <(echo colod "$(<$T/key.pub)") -I colod -n colod-release -s SHA256SUMS.sig <SHA256SUMS
		sha256sum --quiet -c SHA256SUMS
		grep -q receipts.json SHA256SUMS
		cat colod-*-receipts.json`)
	var signed struct {
		Commit   string
		Receipts []struct {
			Unit, Commit string
			Failed       int `json:"failed_attempts"`
			Skipped      []struct{ Test, Reason string }
		}
	}
	must.OK(r, json.Unmarshal([]byte(text), &signed))
	var got []string
	for _, stamp := range signed.Receipts {
		if stamp.Commit == signed.Commit {
			got = append(got, fmt.Sprint(stamp.Unit, " ", stamp.Failed, stamp.Skipped))
		}
	}
	if signed.Commit+"\n" != r.runScript("git -C $T/src rev-parse HEAD") || !slices.Equal(got, want) {
		r.Errorf("the signed file has the stamps %q, want %q of HEAD:\n%s", got, want, text)
	}
}

// waitingUnit runs until a signal ends it, and then needs a moment to clear up.
const waitingUnit = `echo "(trap 'sleep 0.5; touch $T/cleared; exit 1' TERM; touch $T/waits; sleep 600 & wait)" >$T/two.sh`

func TestReleaseResumesAfterCtrlC(t *testing.T) {
	r := newTrialRelease(t)
	r.runScript(waitingUnit)
	cmd := r.makeCommand("release")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	must.OK(t, cmd.Start())
	for end := time.Now().Add(2 * time.Minute); !r.exists("waits") && time.Now().Before(end); {
		time.Sleep(20 * time.Millisecond)
	}
	second, _ := r.makeCommand("test-due ONLY=three").CombinedOutput()
	must.OK(t, syscall.Kill(-cmd.Process.Pid, syscall.SIGINT)) // as a terminal does
	if cmd.Wait() == nil || !r.exists("cleared") || r.exists("colod-units.*") || r.exists("src/dist") {
		t.Fatalf("after Ctrl-C, make must fail, wait for the unit, and leave no clone and no release:\n%s", r.runScript("ls $T $T/src"))
	}
	if !strings.Contains(string(second), "another run") {
		t.Errorf("a second run was not refused:\n%s", second)
	}
	r.runScript("rm $T/two.sh")
	r.expect("release", "lab/two three", "")
	r.expectSigned("one 0 []", "lab/two 0 []", "three 0 []")
}

func TestReleaseRefusesAfterFailure(t *testing.T) {
	r := newTrialRelease(t)
	r.runScript("echo false | tee $T/two.sh >$T/other.sh")
	r.expect("release", "one lab/two three", "nothing is signed")
	r.expect("release FOR=0", "", "nothing is signed")
	r.runScript("rm $T/two.sh")
	r.expect("test-full", "lab/two other", "nothing is signed")
	r.expect("release", "", "nothing is signed") // also for a unit outside the core
	r.runScript("rm $T/other.sh")
	r.expect("release ONLY=other", "other", "")
	r.expectSigned("one 0 []", "lab/two 1 []", "three 0 []", "other 1 []")
}

func TestReleaseIsOfOneCommit(t *testing.T) {
	r := newTrialRelease(t)
	// Neither the caller's variables nor a file that appears during the run reach a unit.
	r.runScript(`echo "touch $T/src/new" >$T/one.sh; echo '[[ ! -e new && ! -v COLOD_PROGRAM ]]' >$T/two.sh`)
	r.expect("test-due", "one lab/two three", "")
	r.expect("release", "", "not committed")
	r.runScript("cd $T/src; git add new; git -c user.name=test -c user.email=test@example.org commit -qm second")
	r.expect("release ONLY=one|three", "one three", "not finished")
}

func TestReleaseVariables(t *testing.T) {
	r := newTrialRelease(t)
	r.expect("test-due ONLY=on", "", "matches no unit")
	r.expect("test-due FOR=soon", "", "want a time")
	r.expect("test-due REQUIRE=tpm", "", "there are kvm and all")
	r.runScript(`printf 'printf "%s\\n" "=== RUN   TestA" "    a_test.go:1: needs \\"a\\" module" "--- SKIP: TestA (0.00s)"' "%s" >$T/one.sh`)
	r.expect("test-due ONLY=one", "one", "")
	r.expect("test-due ONLY=one REQUIRE=all", "one", "has skipped a test")
	r.expect("test-due ONLY=one RECEIPTS=../elsewhere", "one", "")
	r.runScript(waitingUnit)
	out, err := r.makeCommand("test-due FOR=3s").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "not finished") || r.exists("waits") != r.exists("cleared") {
		t.Fatalf("FOR=3s must stop the unit, and wait for it: %v\n%s", err, out)
	}
	r.runScript("rm $T/two.sh")
	r.expect("release REQUIRE=kvm", "lab/two three", "missing: no KVM")
	r.expect("test-full", "other", "")
	r.expect("release", "", "")
	r.expectSigned("one 0 [{TestA needs a module}]", "lab/two 0 []", "three 0 []", "other 0 []")
}
