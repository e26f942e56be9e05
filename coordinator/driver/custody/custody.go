// Package custody handles a QEMU that runs a VM without colod. It releases a QEMU, which keeps
// running (colod release). It adopts a QEMU that was released, or that another program has started
// (colod adopt). While such a QEMU runs, the package keeps colod from launching a second one for
// the same VM.
//
// Other hosts cannot see a released QEMU, so they start its VM only with --force. An adoption notes
// the process, and wins an ownership record that names this host alone, before it takes control of
// the QEMU. pair/release.go has the steps of a release.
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

	"colod/coordinator/config"
	"colod/coordinator/driver/cards"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/coordinator/witness"
	"colod/internal/util/statefile"
	"colod/qmp"
	"colod/qmp/disk"
)

// Options are what a Custody needs from the driver of its VM.
type Options struct {
	VMConfig *config.Pair
	Host     string
	Dir      string // the VM's directory of state files
	StateDir string // the host's state directory
	VMDir    string // the directory of the QEMU that colod controls
	Adopter  platform.Adopter
	Cards    *cards.Cards
	Log      zerolog.Logger

	QEMU    func() *platform.Running // the QEMU that colod controls here; nil: none
	Size    func() machine.Size      // the size that the VM gets when it is started here
	Disks   func() *disk.Layout      // nil: the VM has none
	Record  func() witness.Record    // the ownership record as the pair machine knows it
	Primary func() bool              // reports whether this host is the primary
	Ask     func(context.Context, pair.Ask) error
}

// Custody tracks whether colod controls a VM's QEMU on this host, and whether it may launch one.
// Operators' requests change that, and the code that launches QEMU asks first (see Free and Take).
type Custody struct {
	Options
	busy atomic.Bool // an adoption or a release is under way
	// an operator has asked colod to launch QEMU, although another program normally starts it
	launches atomic.Bool
	starts   starts
}

// New returns the Custody of a VM. The note that an earlier colod has left in Options.Dir stays
// valid.
func New(o Options) *Custody { return &Custody{Options: o} }

// letGo is the stored note about a QEMU that runs the VM here without colod: it was released, or is
// to be adopted. While that QEMU runs, no other one is launched.
type letGo struct {
	Process qmp.Process `json:"process"`
	Foreign qmp.Foreign `json:"foreign"`
	Since   time.Time   `json:"since"`
	Offered bool        `json:"offered,omitempty"` // another program has started this QEMU
}

const letGoKind = "colod-released-1"

func (c *Custody) file() string { return filepath.Join(c.Dir, "released") }

// findReleased returns the note about the QEMU that was released here and still runs, or nil. A
// QEMU that is registered in VMDir belongs to colod, still or again. Then the note was left by a
// colod that died during a release or an adoption, and does not count. After an error, a released
// QEMU may be running.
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

// released is findReleased without the error. It is only for callers that launch nothing and leave
// the network alone.
func (c *Custody) released() *letGo {
	l, _ := c.findReleased()
	return l
}

// Outside reports whether a QEMU runs the VM here without colod.
func (c *Custody) Outside() bool { return c.released() != nil }

// Free returns nil if a QEMU may be launched here. Otherwise it returns why not: a released QEMU
// still runs the VM, or may do so.
func (c *Custody) Free() error {
	l, err := c.findReleased()
	if err != nil {
		return fmt.Errorf("a released QEMU may still run the VM here (%w): adopt it (colod adopt %s --monitor SOCKET), or, if none runs, remove %s", err, c.VMConfig.Name, c.file())
	}
	if l == nil {
		return nil
	}
	was := "let go"
	if l.Offered {
		was = "to be adopted"
	}
	return fmt.Errorf("process %d, which was %s %s ago, still runs the VM: adopt it (colod adopt %s) or end it", l.Process.PID, was, time.Since(l.Since).Round(time.Second), c.VMConfig.Name)
}

// begin begins an adoption or a release, unless another one is under way.
func (c *Custody) begin() (end func(), err error) {
	if !c.busy.CompareAndSwap(false, true) {
		return nil, errors.New("another adoption or release is under way")
	}
	return func() { c.busy.Store(false) }, nil
}

// forget removes the note about the released QEMU.
func (c *Custody) forget() {
	if err := statefile.Remove(c.file()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.Log.Warn().Err(err).Msg("cannot remove the files about the released VM")
	}
}

// OpenNetwork opens the VM's paths to the network. If a QEMU of colod runs, they are opened on that
// QEMU's taps. No path is opened on a tap that a released QEMU uses, or may use. A launch or an
// adoption opens that path later.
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
	// registered are the taps of the QEMU that colod controls or last controlled here, by card.
	registered, alive := qmp.RegisteredTaps(c.VMDir)
	// own reports whether a list has the tap that the VM's configuration names for this card.
	own := func(card int, taps []string) bool {
		return card < len(taps) && taps[card] == c.VMConfig.Cards()[card].Tap
	}
	hasEnded := !alive && len(registered) > 0
	// An adopted QEMU has ended that used another program's taps. Remove its network paths.
	if hasEnded && !own(0, registered) && !own(0, released) {
		if err := c.Adopter.CleanPaths(c.VMConfig); err != nil {
			c.Log.Warn().Err(err).Msg("cannot remove all network devices of an adopted VM that ended")
		}
	}
	return c.Cards.Open(func(card int, tap string) (string, bool) {
		switch {
		case own(card, released):
			return "", false
		case alive && card < len(registered):
			return registered[card], true // a release may have made the tap a port of the bridge
		}
		return tap, false
	})
}
