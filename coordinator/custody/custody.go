// Package custody is for VMs that run a guest without colod. It lets the guest's VM go, which runs on, and takes one that was let go or that
// somebody else has started.
package custody

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/arbiter"
	"colod/coordinator/config"
	"colod/coordinator/guest"
	"colod/coordinator/guestnet"
	"colod/coordinator/pair"
	"colod/coordinator/platform"
	"colod/coordinator/statefile"
	"colod/qmp"
	"colod/qmp/disk"
)

// Options are what the custody of a guest knows of its pair.
type Options struct {
	Pair     *config.Pair
	Node     string
	Dir      string // of what is kept of the pair
	StateDir string // of the node
	VMDir    string // of the VM that colod has
	Host     platform.Adopter
	Cards    *guestnet.Cards
	Log      zerolog.Logger

	VM      func() *platform.Running // that colod has here; nil: none
	Size    func() guest.Size        // that the guest gets when it is started here
	Disks   func() *disk.Layout      // nil: the guest has none
	Record  func() arbiter.Record    // as the pair knows it
	Primary func() bool              // this node has the primary
	Ask     func(context.Context, pair.Ask) error
}

// Custody is whether colod has a guest's VM, or may launch one. Operators' requests change it; whoever launches the VM goes by it.
type Custody struct {
	Options
	busy     atomic.Bool // an adoption or a release is under way
	launches atomic.Bool // an operator had the VM launched although it is somebody else's to start
	starts   starts
}

// New begins with what an earlier colod has left.
func New(o Options) *Custody { return &Custody{Options: o} }

// letGo is what is kept of a VM that runs the guest here without colod: one that was let go, or that is to be adopted. While it
// runs, no other one is launched.
type letGo struct {
	Process qmp.Process `json:"process"`
	Foreign qmp.Foreign `json:"foreign"`
	Since   time.Time   `json:"since"`
	Offered bool        `json:"offered,omitempty"` // somebody else has started it
}

const letGoKind = "colod-released-1"

func (c *Custody) file() string { return filepath.Join(c.Dir, "released") }

// findReleased returns the VM that was let go here and still runs, or nil. One that is registered is colod's as yet, or again: a colod that
// died in between has left the file. After an error, such a VM may run.
func (c *Custody) findReleased() (*letGo, error) {
	l := new(letGo)
	err := statefile.Read(c.file(), letGoKind, l)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !l.Process.Alive() {
		return nil, nil
	}
	if _, err := qmp.Identity(c.VMDir); err == nil {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return l, nil
}

// released is findReleased for those who launch nothing and leave the network alone.
func (c *Custody) released() *letGo {
	l, _ := c.findReleased()
	return l
}

// Outside reports whether a VM runs the guest here without colod.
func (c *Custody) Outside() bool { return c.released() != nil }

// Free is the reason why no VM may be launched here: one that was let go still runs the guest, or may do so.
func (c *Custody) Free() error {
	l, err := c.findReleased()
	if err != nil {
		return fmt.Errorf("a released QEMU may still run the VM here (%w): adopt it (colod adopt %s --monitor SOCKET), or, if none runs, remove %s", err, c.Pair.Name, c.file())
	}
	if l == nil {
		return nil
	}
	was := "let go"
	if l.Offered {
		was = "to be adopted"
	}
	return fmt.Errorf("process %d, which was %s %s ago, still runs the VM: adopt it (colod adopt %s) or end it", l.Process.PID, was, time.Since(l.Since).Round(time.Second), c.Pair.Name)
}

// begin begins an adoption or a release, unless another one is under way.
func (c *Custody) begin() (end func(), err error) {
	if !c.busy.CompareAndSwap(false, true) {
		return nil, errors.New("another adoption or release is under way")
	}
	return func() { c.busy.Store(false) }, nil
}

func (c *Custody) forget() {
	if err := statefile.Remove(c.file()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.Log.Warn().Err(err).Msg("cannot remove the files about the released VM")
	}
}

// OpenNetwork opens the guest's path to the network as this node needs it: that of the VM that runs, or none while a VM that was let go
// has it, or may have it. A launch or an adoption opens it then.
func (c *Custody) OpenNetwork() error {
	l, unknown := c.findReleased()
	if unknown != nil {
		c.Log.Warn().Err(unknown).Msg("a released QEMU may still run the VM here, so its network is left as it is")
		return nil
	}
	var released []string
	if l != nil {
		released = l.Foreign.Taps()
	}
	registered, alive := qmp.RegisteredTaps(c.VMDir)
	own := func(card int, taps []string) bool { return card < len(taps) && taps[card] == c.Pair.Cards()[card].Tap }
	if !alive && len(registered) > 0 && !own(0, registered) && !own(0, released) {
		if err := c.Host.CleanPaths(c.Pair); err != nil {
			c.Log.Warn().Err(err).Msg("cannot remove all network devices of an adopted VM that ended")
		}
	}
	return c.Cards.Open(func(card int, tap string) (string, bool) {
		switch {
		case own(card, released):
			return "", false
		case alive && card < len(registered):
			return registered[card], true // a release may have made it a port of the bridge
		}
		return tap, false
	})
}
