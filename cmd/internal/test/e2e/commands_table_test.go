package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"colod/internal/test/must"
)

// verdict says whether colod has to accept a command.
type verdict string

const (
	right    verdict = "right"    // has to succeed while the VM is protected
	wrong    verdict = "wrong"    // has to be refused in every situation
	doubtful verdict = "doubtful" // may be accepted
)

// command is one line of TestRandomCommands.
type command struct {
	line    string
	verdict verdict
	ends    bool // it stops or pauses the VM, perhaps also if it fails
	deletes bool // the same, and what was saved until then may count as another VM's
	waits   bool // it waits for the witness, up to its --timeout
	done    func()
	failed  func(said string)
}

func pick[T any](rng *rand.Rand, of ...T) T { return of[rng.IntN(len(of))] }

// chooseCommand mostly chooses commands that take milliseconds.
func (a *admin) chooseCommand() command {
	switch n := a.rng.IntN(100); {
	case n < 45:
		return a.chooseSlip()
	case n < 65:
		return a.chooseQuickCommand()
	case n < 75 && a.mayBeOff && !a.now.noWitness:
		return a.chooseCure()
	}
	return pick(a.rng, a.chooseSetting, a.chooseDiskChange, a.chooseOperation, a.chooseOperation, a.chooseSaving, a.chooseSaving)()
}

func (a *admin) chooseSlip() command {
	restart := pick(a.rng, "", " --restart")
	value := pick(a.rng,
		"cpu=westmere", "cpu=x86-64-v2-AES", "cpu=qemu64,+nosuch", "machine=Q35", "machine=i440fx", "memory=60T", "memory=lots", "memory=0",
		"memory=-1G", "smp=0", "smp=100000", "mode=fast", "grace=2h", "max_pause=soon", "firmware=efi", "disk_bus=floppy", "mac=52:54:00",
		"cdroms=/nosuch.iso", "cdroms="+a.dir, "vm.args=[-device,nosuch]", "vm.kernel=/nosuch", "bridge=nosuch", "ram=1G", "memory=320M cpu=nosuch",
	)
	lines := []string{
		"disk add guest 0" + restart, "disk add guest big" + restart, "disk add guest -1G" + restart, "disk resize guest 1M --disk 0", "disk resize guest 40 --disk 0",
		"disk resize guest 64M --disk 7", "disk resize guest 40T --disk 0", "disk remove guest --disk 7" + restart, "set backup.to=/nosuch/typo", "set gust memory=1G" + restart,
		"snapshot rollback guest nosuch --yes", "snapshot create guest ../up", "snapshot delete guest nosuch", "restore guest /nosuch.qcow2 --yes", "restore guest " + program + " --yes",
		"backup guest /nosuch/guest.qcow2", "shutdown gust", "shutdown guest --grace 2h", "start gust", "migrate guest --to nosuch", "delete guest --keep-entry", "pause gust",
	}
	if a.rng.IntN(2) == 0 {
		return command{line: "set guest " + value + restart, verdict: wrong}
	}
	return command{line: pick(a.rng, lines...), verdict: wrong}
}

func (a *admin) chooseQuickCommand() command {
	return pick(a.rng,
		command{line: "reload", verdict: right},
		command{line: "status guest --json", verdict: right},
		command{line: "site", verdict: right},
		command{line: "snapshot list guest", verdict: right},
		command{line: "checkpoint guest", verdict: right, waits: true},
		command{line: "disk verify guest", verdict: doubtful}, // refused while colod compares the disks itself
		command{line: "set guest memory=" + pick(a.rng, "256M", "272M", "288M"), verdict: right},
		command{line: "set guest --unset cpu", verdict: doubtful},
	)
}

func (a *admin) chooseCure() command {
	// Neither is known to let the VM run: start leaves a paused VM paused.
	return command{line: pick(a.rng, "start guest", "resume guest"), verdict: right}
}

func (a *admin) chooseSetting() command {
	setting := pick(a.rng, "memory=256M", "memory=304M", "max_pause=150ms", "max_pause=1s", "grace=5m", "max_pause=300ms memory=264M", "on_crash=reboot")
	return command{line: "set guest " + setting + pick(a.rng, "", " --restart", " --restart"), verdict: right}
}

func (a *admin) chooseDiskChange() command {
	restart := pick(a.rng, "", " --restart")
	switch n := a.rng.IntN(3); {
	case n == 0:
		a.sizeMiB += 4 // also if it fails: a rollback may make the disk smaller, but nothing makes it larger
		return command{line: fmt.Sprintf("disk resize guest %dM --disk 0", a.sizeMiB), verdict: right, waits: true}
	case a.disks == 1, n == 1 && a.disks < 3:
		return command{line: "disk add guest 8M" + restart, verdict: right, done: func() { a.disks++ }}
	}
	return command{line: fmt.Sprintf("disk remove guest --disk %d%s", a.disks-1, restart), verdict: right, done: func() { a.disks-- }}
}

func (a *admin) chooseOperation() command {
	return pick(a.rng,
		command{line: "shutdown guest", verdict: right, ends: true, waits: true},
		command{line: "delete guest --keep-entry --yes", verdict: right, ends: true, deletes: true, waits: true},
		command{line: "pause guest", verdict: right, ends: true, waits: true},
		command{line: "start guest", verdict: right, waits: true},
		command{line: "resume guest", verdict: right, waits: true},
		command{line: "reset guest", verdict: right, waits: true},
		command{line: "migrate guest", verdict: right, waits: true},
		command{line: "migrate guest", verdict: right, waits: true},
		command{line: "failover guest", verdict: right, waits: true},
	)
}

// chooseSaving takes a snapshot or a backup, or returns to one.
func (a *admin) chooseSaving() command {
	saved := savedDisks{name: fmt.Sprint("s", a.typed), values: a.values, disks: a.disks, deletions: a.deletions}
	switch n := a.rng.IntN(4); {
	case n == 0 && len(a.snapshots) > 0:
		to := pick(a.rng, a.snapshots...)
		c := a.makeReturn("snapshot rollback guest "+to.name+" --yes", to)
		c.verdict = doubtful // refused if the VM has other disks now
		return c
	case n == 1 && len(a.backups) > 0:
		to := pick(a.rng, a.backups...)
		return a.makeReturn("restore guest "+to.name+" --yes", to)
	case n%2 == 0:
		return command{line: "snapshot create guest " + saved.name + pick(a.rng, "", "", " --memory"), verdict: right, done: func() { a.snapshots = append(a.snapshots, saved) }}
	}
	saved.name = filepath.Join(a.dir, saved.name) + "/"
	must.OK(a.t, os.Mkdir(saved.name, 0o755))
	return command{line: "backup guest " + saved.name, verdict: right, done: func() { a.backups = append(a.backups, saved) }}
}

// makeReturn makes the command that gives the VM older disks.
func (a *admin) makeReturn(line string, to savedDisks) command {
	c := command{line: line, verdict: doubtful}
	if to.disks == 1 && to.deletions == a.deletions {
		c.verdict = right
	}
	c.done = func() { a.values, a.mayBeOff = slices.Clone(to.values), false }
	c.failed = func(said string) {
		if strings.Contains(said, "runs with the disks of") { // and is not protected yet
			c.done()
		}
	}
	return c
}
