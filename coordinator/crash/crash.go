// Package crash keeps the last moment of guests whose operating system has crashed.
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
	"colod/coordinator/pair"
	"colod/coordinator/platform"
	"colod/internal/util/atomicfile"
)

// What is kept of a guest's crashes, each in a directory whose name is its time and its kind.
const (
	kept           = 5
	every          = 10 * time.Second // so that a guest that crashes all the time does not keep colod busy
	consoleLimit   = 64 << 10         // bytes of the console's log
	pictureLimit   = 16 << 20         // bytes
	pictureTimeout = 2 * time.Second
	presentLasts   = time.Minute
	stamp          = "20060102T150405Z"
	fileConsole    = "console.log"
	filePicture    = "screen.png"
)

var kinds = []pair.CrashKind{pair.CrashPanic, pair.CrashDump, pair.CrashHang}

// Options are what the crashes of a guest know of its pair.
type Options struct {
	Pair, Node string
	Dir        string                            // in which they are kept
	Screen     bool                              // the guest is configured with one
	Primary    func() bool                       // not used
	Boots      func() uint64                     // how often the guest was started, reset or overwritten
	Console    func(limit int64) ([]byte, error) // the end of what it has printed
	Log        zerolog.Logger
}

// Crashes are those of a pair's guest on this node.
type Crashes struct {
	Options
	last   time.Time     // when something was kept last; for Keep only
	boots  atomic.Uint64 // of the guest when it crashed
	counts [3]atomic.Uint64
	shown  atomic.Pointer[[]api.Crash] // what is kept; nil: not looked at yet
}

func New(o Options) *Crashes { return &Crashes{Options: o} }

// Count is how many there were by kind since colod started, from 0 on, so that the first one is an increase.
func (c *Crashes) Count() map[string]uint64 {
	all := map[string]uint64{}
	for i, k := range kinds {
		all[string(k)] = c.counts[i].Load()
	}
	return all
}

// Reported takes QEMU's report of a crash, in the order of its events.
func (c *Crashes) Reported() { c.boots.Store(c.Boots()) }

// Keep keeps the last moment of a guest that has crashed. screen is nil if its VM is gone. It is called for one crash after the other, and
// before the guest is reset or ended.
func (c *Crashes) Keep(ctx context.Context, kind pair.CrashKind, screen platform.Screen) {
	if i := slices.Index(kinds, kind); i >= 0 {
		c.counts[i].Add(1)
	}
	if screen == nil || c.Present() == kind { // an earlier colod has kept it
		return
	}
	err := os.MkdirAll(c.Dir, 0o700)
	if err == nil {
		err = atomicfile.ReplaceQuick(c.presentFile(), []byte(kind))
		if c.Boots() != c.boots.Load() { // it was reset or overwritten meanwhile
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

// keepPicture keeps what the guest's screen shows. Without the key vm.screen, vm.args may have given the guest one.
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

// presentFile is the file that says how the guest here has crashed while it is not rebooted, for the next colod.
func (c *Crashes) presentFile() string { return filepath.Join(c.Dir, "now") }

// Present is what the colod of a moment ago has written there; "" if nothing. Later, the guest may have restarted itself unseen.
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

// Over: the guest here is reset or overwritten, or another one is started.
func (c *Crashes) Over() {
	if err := os.Remove(c.presentFile()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.Log.Warn().Err(err).Msg("after a restart, colod may reboot the VM for an earlier crash")
	}
}

// Kept are those of which this node keeps something, the latest first.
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

// File opens what is kept of a crash: the end of the console's log (name console.log), or the picture of the screen (screen.png).
func (c *Crashes) File(id, name string) (*os.File, error) {
	all := c.Kept()
	i := slices.IndexFunc(all, func(k api.Crash) bool { return k.ID == id })
	if i < 0 || name != fileConsole && name != filePicture {
		return nil, fmt.Errorf("host %s keeps no %s of a crash %s of %s", c.Node, name, id, c.Pair)
	}
	f, err := os.Open(filepath.Join(all[i].Dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("host %s has kept no %s of this crash", c.Node, name)
	}
	return f, err
}
