package qmp

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"colod/internal/sys/procstat"
	"colod/internal/util/atomicfile"
)

// registry is the file that lets a restarted colod find its QEMU again. It is a hint: the process
// must still have the start time written here, and answer on the socket, to be adopted.
type registry struct {
	Format   int       `json:"format"` // registryFormat
	Name     string    `json:"name"`
	PID      int       `json:"pid"` // 0: written before the start, the start was not completed
	Start    uint64    `json:"start_ticks"`
	Boot     string    `json:"boot_id"`
	QMP      string    `json:"qmp"`
	OOB      string    `json:"oob"`
	Log      string    `json:"log"`
	Tap      string    `json:"tap,omitempty"`
	MoreTaps []string  `json:"more_taps,omitempty"` // of further network cards
	Accel    string    `json:"accel"`
	Incoming bool      `json:"incoming"`
	Args     []string  `json:"args"`          // binary first
	Key      string    `json:"key,omitempty"` // in the names of the sockets
	Launched time.Time `json:"launched"`
	Paused   bool      `json:"paused,omitempty"` // see notePause

	found bool // the file does not have PID and Start: they were looked up
}

const registryFormat = 1

// write replaces the file in one step; after a crash there is the old or the new file, whole.
func (r *registry) write(dir string) error {
	b, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	if err := atomicfile.Replace(filepath.Join(dir, FileRegistry), append(b, '\n')); err != nil {
		return fmt.Errorf("write VM registry: %w", err)
	}
	return nil
}

func readRegistry(dir string) (registry, error) {
	var r registry
	path := filepath.Join(dir, FileRegistry)
	b, err := os.ReadFile(path)
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(b, &r); err != nil {
		return r, fmt.Errorf("read VM registry %s: %w", path, err)
	}
	if r.Format != registryFormat {
		return r, fmt.Errorf("read VM registry %s: format %d, this colod knows %d", path, r.Format, registryFormat)
	}
	if r.PID == 0 {
		r.find()
	}
	return r, nil
}

// find looks for the QEMU of a colod that died before it could write down the PID. No other process
// has the same command line, because it holds the names of this QEMU's sockets.
func (r *registry) find() {
	if boot, err := procstat.Boot(); err != nil || boot != r.Boot || len(r.Args) == 0 {
		return
	}
	line := []byte(strings.Join(r.Args, "\x00") + "\x00")
	all, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range all {
		if b, err := os.ReadFile(path); err != nil || !bytes.HasSuffix(b, line) { // the command line begins differently until QEMU is in its sandbox
			continue
		}
		pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
		if s, err := procstat.Process(pid); err == nil && !s.Ended() {
			r.PID, r.Start, r.found = pid, s.Start, true
			return
		}
	}
}

// alive reports whether the very process that was registered still runs.
func (r *registry) alive() bool {
	boot, err := procstat.Boot()
	if err != nil || r.PID <= 0 || r.Boot != boot {
		return false
	}
	s, err := procstat.Process(r.PID)
	return err == nil && s.Start == r.Start && !s.Ended()
}

// cleanRunDir removes what a dead QEMU left that would mislead; messages and console stay. Every
// socket in the directory belongs to one QEMU and ends with it, so none needs to be named here.
func cleanRunDir(dir string) error {
	var errs []error
	left, err := filepath.Glob(filepath.Join(dir, atomicfile.Leftover(FileRegistry)))
	if err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("clean run directory: %w", err)
	}
	for _, e := range entries {
		if e.Type() == fs.ModeSocket {
			left = append(left, filepath.Join(dir, e.Name()))
		}
	}
	for _, n := range []string{FileRegistry, FileQMP, FileOOB, FileAgent, FileConsoleIn, fileConsoleOut, FileScreen} {
		left = append(left, filepath.Join(dir, n))
	}
	for _, p := range left {
		if err := os.Remove(p); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("clean run directory: %w", err)
	}
	return nil
}

// socketName is the name of a socket in a VM's run directory.
//
// Landlock keeps a QEMU from files, but before version 9 not from sockets, and a monitor serves
// whoever connects. So the names hold a key that only colod and the VM's own QEMU know: a QEMU
// cannot list directories of others, nor ask the kernel for names of sockets (package sandbox). The
// key has 50 bits, and each guess takes a system call.
func socketName(file, key string) string {
	if key == "" {
		return file
	}
	return strings.TrimSuffix(file, ".sock") + "-" + key
}

const keyLength = 10 // so that the longest name, the agent's socket, fits after maxRunDir bytes

func newKey() string { return strings.ToLower(rand.Text()[:keyLength]) }

// Socket is the path of a socket of the QEMU that is registered in dir, such as [FileQMP].
func Socket(dir, file string) string {
	r, err := readRegistry(dir)
	if err != nil {
		return filepath.Join(dir, file) // whoever connects finds nothing
	}
	return filepath.Join(dir, socketName(file, r.Key))
}

// Identity names the QEMU process that is registered in dir: it differs for every launch. It
// returns [ErrNoQEMU] if none runs.
func Identity(dir string) (string, error) {
	r, err := readRegistry(dir)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !r.alive() {
		return "", ErrNoQEMU
	}
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%s %d %d", r.Boot, r.PID, r.Start), nil
}
