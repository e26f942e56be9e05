// Package crash counts the crashes of a VM's operating system, and saves the console's output and a
// picture of the screen from the moment of each crash.
package crash

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/internal/util/atomicfile"
)

// Each saved crash has a directory, whose name is the crash's time and kind.
const (
	// kept is how many crashes are saved. Older ones are removed.
	kept = 5
	// every is the least time between two saved crashes, so that a VM that crashes all the time
	// does not keep colod busy.
	every          = 10 * time.Second
	consoleLimit   = 64 << 10 // bytes of the console's log
	pictureLimit   = 16 << 20 // bytes
	pictureTimeout = 2 * time.Second
	presentLasts   = time.Minute
	stamp          = "20060102T150405Z"
	fileConsole    = "console.log"
	filePicture    = "screen.png"
)

// kinds are the crashes that QEMU reports: a panic of the VM's kernel, a panic after which that
// kernel writes a dump, and a hang that the VM's watchdog device has detected.
var kinds = []pair.CrashKind{pair.CrashPanic, pair.CrashDump, pair.CrashHang}

// Options are what Crashes needs from the VM's driver.
type Options struct {
	VM, Host string
	Dir      string                            // directory in which crashes are saved
	Screen   bool                              // the VM is configured with a screen
	Boots    func() uint64                     // counts the VM's starts, resets and overwrites
	Console  func(limit int64) ([]byte, error) // returns the end of the console's log
	Log      zerolog.Logger
}

// Crashes counts and saves the crashes of one VM on this host.
type Crashes struct {
	Options
	last   time.Time     // when the last crash was saved; only Keep uses it
	boots  atomic.Uint64 // the value of Boots when the VM crashed
	counts [3]atomic.Uint64
	shown  atomic.Pointer[[]api.Crash] // the saved crashes; nil: not read from Dir yet
}

func New(o Options) *Crashes { return &Crashes{Options: o} }

// Count returns the number of crashes by kind since colod started. Every kind is listed from 0 on,
// so that a metric shows the first crash as an increase.
func (c *Crashes) Count() map[string]uint64 {
	all := map[string]uint64{}
	for i, k := range kinds {
		all[string(k)] = c.counts[i].Load()
	}
	return all
}

// Reported notes that QEMU has reported a crash. It must be called in the order of QEMU's events,
// so that Keep can tell whether a reset came afterwards.
func (c *Crashes) Reported() { c.boots.Store(c.Boots()) }

// Keep counts a crash, and saves the console's output and the screen. screen is nil if QEMU has
// ended. Keep is called for one crash at a time, before the VM is reset or ended.
func (c *Crashes) Keep(ctx context.Context, kind pair.CrashKind, screen platform.Screen) {
	if i := slices.Index(kinds, kind); i >= 0 {
		c.counts[i].Add(1)
	}
	if screen == nil || c.Present() == kind { // QEMU is gone, or an earlier colod saved the crash
		return
	}
	err := os.MkdirAll(c.Dir, 0o700)
	if err == nil {
		err = atomicfile.ReplaceQuick(c.presentFile(), []byte(kind))
		if c.Boots() != c.boots.Load() { // the VM was reset or overwritten meanwhile
			c.Over()
		}
	}
	if time.Since(c.last) < every {
		return
	}
	c.last = time.Now()
	dir := filepath.Join(c.Dir, c.last.UTC().Format(stamp)+"-"+string(kind))
	if err == nil {
		err = os.Mkdir(dir, 0o700)
	}
	if err == nil {
		var text []byte
		if text, err = c.Console(consoleLimit); err == nil {
			err = os.WriteFile(filepath.Join(dir, fileConsole), text, 0o600)
		}
	}
	if err != nil {
		c.Log.Warn().Err(err).Msg("the console output and screen of the crashed VM cannot be saved")
	}
	c.keepPicture(ctx, screen, filepath.Join(dir, filePicture))
	all := c.find()
	for _, old := range all[min(kept, len(all)):] {
		if err := os.RemoveAll(old.Dir); err != nil {
			c.Log.Warn().Err(err).Msg("what was kept of an older crash cannot be removed")
		}
	}
	all = all[:min(kept, len(all))]
	c.shown.Store(&all)
}

// keepPicture saves a picture of the VM's screen. It tries even without the key vm.screen, because
// vm.args may have given the VM a screen.
func (c *Crashes) keepPicture(ctx context.Context, screen platform.Screen, path string) {
	ctx, cancel := context.WithTimeout(ctx, pictureTimeout)
	defer cancel()
	err := screen.Picture(ctx, path)
	if st, no := os.Stat(path); err == nil && no == nil && st.Size() > pictureLimit {
		err = fmt.Errorf("it has %d bytes", st.Size())
	}
	if err != nil && c.Screen {
		c.Log.Warn().Err(err).Msg("no picture of the crashed VM's screen is kept")
	}
	if err != nil {
		_ = os.Remove(path)
	}
}

// presentFile returns the path of the file that holds the kind of a crash until the VM is rebooted.
// A restarted colod learns from it that the VM has crashed.
func (c *Crashes) presentFile() string { return filepath.Join(c.Dir, "now") }

// Present returns the kind of the crash from which the VM has not been rebooted yet; "" if there is
// none. A note older than presentLasts is ignored, because the VM may have restarted itself while
// no colod watched.
func (c *Crashes) Present() pair.CrashKind {
	st, err := os.Stat(c.presentFile())
	if err != nil || time.Since(st.ModTime()).Abs() > presentLasts {
		return ""
	}
	kind, _ := os.ReadFile(c.presentFile())
	if k := pair.CrashKind(kind); k == pair.CrashPanic || k == pair.CrashHang {
		return k
	}
	return ""
}

// Over forgets the present crash. It is called when the VM here is reset or overwritten, or another
// QEMU is started.
func (c *Crashes) Over() {
	if err := os.Remove(c.presentFile()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.Log.Warn().Err(err).Msg("after a restart, colod may reboot the VM for an earlier crash")
	}
}

// Forget deletes the saved crashes of a VM that was deleted.
func (c *Crashes) Forget() error {
	err := os.RemoveAll(c.Dir)
	left := c.find()
	c.shown.Store(&left)
	return err
}

// Kept returns the crashes that this host has saved, the latest first.
func (c *Crashes) Kept() []api.Crash {
	if all := c.shown.Load(); all != nil {
		return *all
	}
	all := c.find()
	c.shown.CompareAndSwap(nil, &all)
	return all
}

func (c *Crashes) find() (all []api.Crash) {
	entries, err := os.ReadDir(c.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.Log.Debug().Err(err).Msg("cannot read what is kept of crashes")
	}
	for _, e := range slices.Backward(entries) {
		at, kind, _ := strings.Cut(e.Name(), "-")
		t, err := time.Parse(stamp, at)
		if err != nil || !slices.Contains(kinds, pair.CrashKind(kind)) {
			continue
		}
		dir := filepath.Join(c.Dir, e.Name())
		_, err = os.Stat(filepath.Join(dir, filePicture))
		all = append(all, api.Crash{ID: e.Name(), Time: t, Kind: kind, What: pair.CrashKind(kind).String(), Dir: dir, Screen: err == nil})
	}
	return all
}

// File opens a file of a saved crash: the end of the console's log (name console.log), or the
// picture of the screen (screen.png).
func (c *Crashes) File(id, name string) (*os.File, error) {
	all := c.Kept()
	i := slices.IndexFunc(all, func(k api.Crash) bool { return k.ID == id })
	if i < 0 || name != fileConsole && name != filePicture {
		return nil, fmt.Errorf("host %s keeps no %s of a crash %s of %s", c.Host, name, id, c.VM)
	}
	f, err := os.Open(filepath.Join(all[i].Dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("host %s has kept no %s of this crash", c.Host, name)
	}
	return f, err
}
