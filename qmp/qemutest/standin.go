package qemutest

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// This file gives tests the installed QEMU with the differences of other builds: a vendor's
// changed defaults, and the faults of some versions.

// A Build is bash code that changes QEMU's arguments, which are in the array args.
type Build string

const (
	// EndsMigration cannot begin COLO. The primary reads COLO's messages as those of an ordinary
	// migration, as 10.0.2 does with a return path.
	EndsMigration Build = `args+=(-global migration.x-return-path=on)`
	// SecondaryDies ends when it gets the primary's state, as 8.2.2 does.
	SecondaryDies Build = `[[ $* != *-incoming* ]] || args+=(-m 3M)`
	// NoReplication lacks the block driver, as Red Hat's builds do.
	NoReplication Build = `args=("${args[@]//\"replication\"/\"left-out\"}")`
	// LosesWrites has a secondary whose disk keeps nothing.
	LosesWrites Build = `[[ $* != *-incoming* ]] || for i in "${!args[@]}"; do
	[[ ${args[i]} != *'"driver":"raw"'* ]] || args[i]=${args[i]/\"file\":\{*\"on\"\}/\"file\":\{\"driver\":\"null-co\",\"size\":1048576\}}
done`
)

// UseBuild puts a build in front of the installed QEMU for the rest of the test.
func UseBuild(t *testing.T, b Build) {
	t.Helper()
	need.QEMU(t)
	wrap(t, "qemu-system-x86_64", "args=(\"$@\")\n"+string(b)+"\nexec \"$real\" \"${args[@]}\"")
}

// UseProxmox puts the QEMU of Proxmox VE in front of the installed QEMU for the rest of the test.
// It takes no out-of-band commands, and its qemu-img info ends with status 0 if it cannot open the
// image.
func UseProxmox(t *testing.T) {
	t.Helper()
	need.QEMU(t)
	withoutOutOfBand(t)
	wrap(t, "qemu-img", `[[ $1 == info ]] || exec "$real" "$@"`+"\n"+`"$real" "$@"; exit 0`)
}

// withoutOutOfBand makes a copy of QEMU in which the out-of-band capability has another name.
func withoutOutOfBand(t *testing.T) {
	t.Helper()
	real, err := exec.LookPath("qemu-system-x86_64")
	must.OK(t, err)
	program, err := os.ReadFile(real)
	must.OK(t, err)
	prefix := t.TempDir()
	bin := filepath.Join(prefix, "bin")
	must.OK(t, os.Mkdir(bin, 0o755))
	for _, dir := range []string{"lib", "share"} { // QEMU looks for modules and firmware beside itself
		must.OK(t, os.Symlink(filepath.Join(real, "../..", dir), filepath.Join(prefix, dir)))
	}
	must.OK(t, os.WriteFile(filepath.Join(bin, filepath.Base(real)), bytes.ReplaceAll(program, []byte("oob\x00"), []byte("off\x00")), 0o755))
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
}

func wrap(t *testing.T, program, script string) {
	t.Helper()
	real, err := exec.LookPath(program)
	must.OK(t, err)
	dir := t.TempDir()
	must.OK(t, os.WriteFile(filepath.Join(dir, program), []byte("#!/bin/bash\nreal="+real+"\n"+script+"\n"), 0o755))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}
