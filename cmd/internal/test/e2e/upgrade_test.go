package e2e

import (
	"cmp"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"colod/deploy/lab"
)

// root is the project's directory, seen from this package.
const root = "../../../.."

// chooseBase returns the release from which the upgrade tests start. COLOD_BASE names another one.
func chooseBase() string { return cmp.Or(os.Getenv("COLOD_BASE"), lab.BaseRelease) }

// buildRelease builds the colod of a revision. In place of that, it takes the absolute path of a
// program.
func buildRelease(t *testing.T, revision, to string) {
	t.Helper()
	if filepath.IsAbs(revision) {
		install(t, revision, to)
		return
	}
	run := func(dir, name string, args ...string) {
		t.Helper()
		cmd := exec.Command(name, args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s %v: %v\n%s", name, args, err, out)
		}
	}
	known := func() error {
		return exec.Command("git", "-C", root, "rev-parse", "--verify", "--quiet", revision+"^{commit}").Run()
	}
	if known() != nil { // a shallow clone can be completed
		out, err := exec.Command("git", "-C", root, "fetch", "--quiet", "--unshallow").CombinedOutput()
		if known() != nil {
			t.Fatalf("release %s is not in the history of this clone, so it cannot be built; git fetch --unshallow: %v %s", revision, err, out)
		}
	}
	source := t.TempDir()
	archive := filepath.Join(source, "release.tar")
	run(root, "git", "archive", "--output", archive, revision)
	run(source, "tar", "-xf", archive)
	run(source, "go", "build", "-trimpath", "-ldflags", "-s -w -X main.version="+revision, "-o", to, "./cmd/colod")
}

// install puts a colod in the place of a host's present one, as a package does.
func install(t *testing.T, from, to string) {
	t.Helper()
	in, err := os.Open(from)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	out, err := os.OpenFile(to+".new", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o755)
	if err != nil {
		t.Fatal(err)
	}
	if _, err = io.Copy(out, in); err == nil {
		err = out.Close()
	}
	if err == nil {
		err = os.Rename(to+".new", to)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestUpgrade brings a VM from the base release to this version, one host after the other. Between
// the steps each of the two hosts is primary with the other one as secondary, and loses its QEMU.
func TestUpgrade(t *testing.T) {
	beside(t)
	base := chooseBase()
	dir := t.TempDir()
	old := filepath.Join(dir, "old")
	buildRelease(t, base, old)
	at := map[string]string{lab.HostA: filepath.Join(dir, "a"), lab.HostB: filepath.Join(dir, "b")}
	for _, program := range at {
		install(t, old, program)
	}
	l := up(t, "upgrade", lab.Options{Witness: "etcd", Disk: "64M", Releases: at})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.Logs(60))
		}
	})
	watch(t, l)
	s := begin(t, l, working, ordinary()...)
	upgrade := func(host string) {
		t.Helper()
		install(t, program, at[host])
		fault(t, l, lab.RestartColod, host)
	}
	lose := func(host string) {
		t.Helper()
		before := status(t, l)
		fault(t, l, lab.KillQEMU, host)
		awaitPrimary(t, l, before)
	}
	steps := []struct {
		what               string
		do                 func()
		primary, secondary string
	}{
		{"b upgraded", func() { upgrade(lab.HostB) }, lab.HostA, lab.HostB},
		{"switchover from " + base, func() {
			if err := l.Operate(t.Context(), lab.HostA, "migrate", status(t, l).Pair); err != nil {
				t.Fatal(err)
			}
		}, lab.HostB, lab.HostA},
		{"this version's VM lost", func() { lose(lab.HostB) }, lab.HostA, lab.HostB},
		{base + "'s VM lost", func() { lose(lab.HostA) }, lab.HostB, lab.HostA},
		{"a upgraded", func() { upgrade(lab.HostA) }, lab.HostB, lab.HostA},
	}
	for _, step := range steps {
		before := status(t, l)
		step.do()
		if status(t, l).Generation == before.Generation {
			awaitPrimary(t, l, before) // a restart is noticed a moment later
		}
		st := awaitRoles(t, l, step.primary, step.secondary)
		t.Logf("%s: protected in generation %d; clients received nothing for %.0f ms", step.what, st.Generation, silence(unbroken(t, s, step.what)))
	}
	finished(t, s)
}
