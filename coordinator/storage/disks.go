// Package storage keeps a guest's disks equal on both nodes: it copies and compares them, enlarges them, and takes them back to a snapshot.
package storage

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/guest"
	"colod/coordinator/internal/images"
	"colod/coordinator/pair"
	"colod/coordinator/platform"
	"colod/coordinator/tally"
	"colod/internal/site/identity"
	"colod/internal/vmid"
	"colod/qmp/disk"
)

// Options are what a guest's disks know of their pair.
type Options struct {
	Pair     *config.Pair
	Node     string
	StateDir string // of the node
	VMDir    string // of the VM's sockets
	Log      zerolog.Logger

	Ctx  context.Context // ends with the pair's driver
	Go   func(func())    // runs what the driver waits for at its end
	Save func(func())    // runs what writes notes to the host's disk, one after the other

	VM      func() *platform.Running // that runs here; nil: none
	Turns   platform.Turns           // of those who work on it
	Session func() *Session          // the present one; nil: none

	Post func(pair.Event)          // tells the pair's machine something
	Loop func(func(*pair.Machine)) // runs something on the machine's goroutine
	Say  func(string)              // makes an event

	Identity func() *vmid.VMIdentity // of the VM; it may be nil, or return nil

	History identity.History       // of the disks here, as it was saved
	Publish func(*identity.Images) // is given the records of the images when they change; it may be nil

	Enlarging func() // is called before the disks of a running guest grow

	IsPauseLong func() bool // reports whether pauses are beyond checkpoint.max_pause anyway; it may be nil
}

// Disks are those of a guest on this node; nil for a guest without.
type Disks struct {
	Options
	Book      *images.Book // has the records of the images
	launching *bool        // whether the launch under way is for a copy; nil: there is none. For turns at the VM

	layout   *disk.Layout
	progress atomic.Pointer[disk.Progress]  // of the copy under way; nil if there is none
	rate     tally.Rate                     // of that copy
	copied   atomic.Pointer[api.DiskCopied] // the last copy from here
	last     atomic.Pointer[vmFault]        // the newest fault of the VM here; nil if there was none
	findings atomic.Pointer[findings]       // of verifications; nil: none
	learning sync.Mutex                     // held while they are changed
	trying   atomic.Bool                    // an attempt to let the guest go on waits for its turn

	verifying atomic.Pointer[verification] // the one under way; nil: there is none
	repair    atomic.Bool                  // an operator has the damaged images copied again: they are kept meanwhile
	chosen    atomic.Int32                 // repairs under way: an operator has decided for the images here

	trail     atomic.Pointer[trail]         // as in its file; nil: there is none
	trailing  sync.Mutex                    // held while it is changed
	storing   sync.Mutex                    // held while its file is
	removed   <-chan struct{}               // closed when the last removal no longer has to be waited for; under trailing
	lastTrail atomic.Pointer[trail]         // of images that await a copy, also if it is doubted: see checkOrigin
	bootTrail atomic.Pointer[trail]         // of the images from which a guest is being started
	gated     atomic.Bool                   // this colod may have put the gate of package disk into the VM here
	orphaned  atomic.Bool                   // the VM here was found with the activity log or the copy of an earlier colod
	activity  atomic.Pointer[disk.Activity] // of the VM here; nil: its writes are not logged

	hasLaunched atomic.Bool // so this colod knows of each fault since
	keepOther   atomic.Bool // by a rollback: the other node is to keep its images until it has these
	wasDeleted  atomic.Bool // since the last launch, so the notes of the images are those of an earlier VM
	ranOn       bool        // a VM ran here when colod started

	booted atomic.Pointer[string] // why the last rollback has not gone on with the memory of its snapshot; nil: it has, or there was none

	writeOut func(context.Context, *Session) error // has all that was written to the images here reach the disk

	// For the machine's goroutine.
	cause    disk.Fault         // the newest one of an image here
	state    pair.State         // as of the last change
	endLease context.CancelFunc // of a VM that runs alone; nil: there is none
}

// New completes what an earlier colod has begun with the disks.
func New(o Options) *Disks {
	l := guest.Disks(o.Pair, o.StateDir)
	if l.Empty() {
		return nil
	}
	k := &Disks{Options: o, layout: l}
	k.writeOut = k.flush
	l.IsForeign = k.isForeign
	k.loadTrail()
	k.openBook()
	k.completeRollback()
	return k
}

// Replicates reports whether any disk of the guest is replicated.
func (k *Disks) Replicates() bool { return k != nil && k.layout.Replicates() }

// Layout describes the disks; nil: there are none.
func (k *Disks) Layout() *disk.Layout {
	if k == nil {
		return nil
	}
	return k.layout
}

// sentence is an error as a part of a reason, which is one line.
func sentence(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }

// sock is the unix socket of a session's stream at QEMU, on either side. Its path is short.
func (k *Disks) sock(s *Session) string {
	key := s.Key("sockets")
	return filepath.Join(k.VMDir, fmt.Sprintf("d-%x", key[:7]))
}

// Moved is called after a change of the pair's state, on the machine's goroutine: images that another node's guest goes on without are noted as
// such.
func (k *Disks) Moved(m *pair.Machine, to pair.State) {
	if !k.Replicates() {
		return
	}
	if s := k.Session(); s != nil && to == pair.Protected { // as after each checkpoint
		s.flow.EmptyOverlays()
	}
	k.moveLease(to)
	rec := m.Record()
	if pair.IsDeleted(rec) {
		k.wasDeleted.Store(true)
	}
	switch to {
	case pair.Standby, pair.Stopped, pair.Fenced, pair.Idle:
	default:
		return
	}
	if !rec.Exists() || rec.Speaker == k.Node || rec.Standby == k.Node || to == pair.Idle && m.HasVM() {
		return // the last: the guest may still continue here
	}
	// Not in a turn at the VM: it must not wait for a launch, nor be waited for by a takeover.
	k.Save(func() {
		if g, err := k.layout.Ledger(); err == nil && pair.IsDeleted(rec) && g == (disk.Ledger{Format: g.Format}) {
			return // the deleted VM has not used these images, so they are those of its namesake
		}
		if err := k.layout.LeftBehind(rec.Speaker); err != nil {
			k.Log.Error().Err(err).Msg("cannot save that the disks here are outdated")
		}
	})
}

// moveLease keeps a lease while the VM here runs alone. That begins with its claim, because the trail ends
// there, and the power cut that has hit the other host may be about to hit this one.
func (k *Disks) moveLease(to pair.State) {
	from := k.state
	k.state = to
	var cut []images.File
	if t := k.trail.Load(); t != nil && to == pair.Claiming && (from == pair.Protected || from == pair.Checkpointing) {
		cut = t.Files
	}
	goesOn := to == from || to == pair.Syncing || to == pair.Solo || to == pair.Promoting && from == pair.Claiming
	if k.endLease != nil && !goesOn {
		k.endLease()
		k.endLease = nil
	}
	if k.endLease == nil && (cut != nil || to == pair.Solo) {
		var ctx context.Context
		ctx, k.endLease = context.WithCancel(k.Ctx)
		k.Go(func() { k.Book.KeepLease(ctx, cut) })
	}
}

// Why adds to the reason of the pair's state that the guest stands still at a disk error.
func (k *Disks) Why(reason string) string {
	if k == nil {
		return reason
	}
	if f, vm := k.last.Load(), k.VM(); f != nil && f.Stopped != "" && vm != nil && vm.ID == f.vm {
		return reason + "; " + f.Text + "; " + f.Stopped
	}
	return reason
}

// Copying is how far the copy under way is; nil if there is none.
func (k *Disks) Copying() *disk.Progress {
	if k == nil {
		return nil
	}
	return k.progress.Load()
}

// Status is that of the disks; nil if there is nothing to be said.
func (k *Disks) Status() *api.DiskStatus {
	if k == nil {
		return nil
	}
	known, stream := k.known(), k.Session().Stream()
	d := &api.DiskStatus{Copied: k.copied.Load(), Verifying: k.verifying.Load().status(), Verified: known.Last, Damaged: known.text(k.Pair.Name)}
	d.Kept = k.Book.PeekKept(k.Go)
	if f := k.last.Load(); f != nil {
		d.Fault = &f.DiskFault
	}
	if stream != nil {
		st := stream.Stats()
		d.Out, d.In = st.Out, st.In
	}
	if stream == nil && d.Fault == nil && d.Copied == nil && d.Verified == nil && d.Damaged == "" && d.Kept == nil {
		return nil
	}
	if p := k.progress.Load(); p != nil {
		d.Copying = &api.DiskCopy{Disk: p.Disk, Done: p.Done, Total: p.Total, Changes: p.Changed, Comparing: p.Compared, Pace: k.rate.Pace(p.Total)}
	}
	return d
}
