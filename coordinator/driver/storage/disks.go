// Package storage keeps a VM's disks equal on both hosts. It copies, compares and enlarges them,
// and takes them back to a snapshot. The VM's driver calls it. Package disk carries out the steps
// in QEMU, and package images decides whether an image may be overwritten.
//
// [Disks] is the state of one VM's disks on this host. [Session] is their part in one period of
// replication with another host. [Requests] adds what operators ask for.
//
// These notes in state_dir outlive colod:
//   - The ledger has an unfinished copy or takeover, and whether the images are outdated.
//   - The trail says when the images were last equal to another host's (trail.go).
//   - The activity log says where the primary has written lately (rounds.go).
//   - The findings say whose images are damaged (verify.go).
//
// A secondary keeps what its own copy of the VM writes in "overlays" above its images. Each
// checkpoint empties them, and a takeover commits them into the images. A "lease" is a saved time
// up to which a change of an image counts as the VM's own, see [images.Lease].
//
// A "turn" is the right to work on QEMU between two checkpoints, see [platform.Turns].
//
// The "pair machine" is the state machine that decides what this host does with the VM (package
// pair).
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
	"colod/coordinator/driver/storage/images"
	"colod/coordinator/health/tally"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/coordinator/pair/identity"
	"colod/internal/vmid"
	"colod/qmp/disk"
)

// Options are what the disks need from the VM's driver.
type Options struct {
	VMConfig *config.Pair
	Host     string // this host's name
	StateDir string // of this host
	VMDir    string // holds QEMU's sockets
	Log      zerolog.Logger

	Ctx  context.Context // ends with the VM's driver
	Go   func(func())    // starts a goroutine that the driver waits for at its end
	Save func(func())    // runs functions that write notes to the host's disk, one after the other

	QEMU    func() *platform.Running // returns the QEMU that runs here, or nil
	Turns   platform.Turns           // lets one job at a time work on that QEMU
	Session func() *Session          // returns the present session, or nil

	Post func(pair.Event)          // sends an event to the pair machine
	Loop func(func(*pair.Machine)) // runs a function on the pair machine's goroutine
	Say  func(string)              // adds an event for the operator

	Identity func() *vmid.VMIdentity // returns the VM's identity, or nil while it is not known

	History identity.History // of the disks here, as it was saved
	// Publish is given the records of the images when they change; it may be nil.
	Publish func(*identity.Images)

	Enlarging func() // is called before the disks of a running VM grow

	// IsPauseLong reports whether pauses are beyond checkpoint.max_pause anyway.
	IsPauseLong func() bool
}

// Disks are the disks of one VM on this host. The pointer is nil for a VM without disks.
type Disks struct {
	Options
	Book *images.Book // has the records of the images
	// launching says whether the launch under way is to receive a copy; nil without a launch. Used
	// only in a turn.
	launching *bool

	// layout describes the VM's images, and carries out the steps on them in QEMU and in the
	// ledger.
	layout   *disk.Layout
	progress atomic.Pointer[disk.Progress]  // of the copy under way; nil if there is none
	rate     tally.Rate                     // of that copy
	copied   atomic.Pointer[api.DiskCopied] // the last copy from here
	// last is the newest disk fault of a QEMU here; nil if there was none.
	last     atomic.Pointer[qemuFault]
	findings atomic.Pointer[findings] // what verifications have found; nil: nothing
	learning sync.Mutex               // held while findings is changed
	trying   atomic.Bool              // an attempt to resume the VM waits for its turn

	verifying atomic.Pointer[verification] // the one under way; nil: there is none

	trail    atomic.Pointer[trail] // as in its file; nil: there is none
	trailing sync.Mutex            // held while trail is changed
	storing  sync.Mutex            // held while the trail's file is changed
	// removed is closed when nobody has to wait for the trail's last removal any more; guarded by
	// trailing.
	removed <-chan struct{}
	// lastTrail is the trail of images that await a copy, also if it is doubted: see checkOrigin.
	lastTrail atomic.Pointer[trail]
	// bootTrail is the trail of the images from which the VM is being started.
	bootTrail atomic.Pointer[trail]
	// mayFilterWrites says that this colod may have put the block node "gate" of package disk into
	// the QEMU here.
	mayFilterWrites atomic.Bool
	// orphaned says that the QEMU here was found with the activity log or the copy of an earlier
	// colod.
	orphaned atomic.Bool
	// activity is the activity log of the QEMU here; nil if its writes are not logged.
	activity atomic.Pointer[disk.Activity]

	hasLaunched atomic.Bool // this colod has launched a QEMU, so it knows of each fault since
	// keepOther is set by a rollback: the other host is to keep its images until it has these.
	// A complete copy clears it, and so does that host's answer that it cannot keep them.
	keepOther atomic.Bool
	// wasDeleted says that the VM was deleted since the last launch, so the notes of the images are
	// those of an earlier VM.
	wasDeleted atomic.Bool
	ranOn      bool // a QEMU ran here when colod started

	// booted is why the last rollback has not resumed from the memory of its snapshot; nil if it
	// has, or if there was no rollback.
	booted atomic.Pointer[string]

	// writeOut makes all that was written to the images here durable.
	writeOut func(context.Context, *Session) error

	// Only the pair machine's goroutine uses these fields.
	cause    disk.Fault         // the newest fault of an image here
	state    pair.State         // as of the last call of Moved
	endLease context.CancelFunc // ends the lease of an unprotected VM; nil without a lease
}

// New returns the disks of a VM, or nil if the VM has none. It completes what an earlier colod has
// begun with them.
func New(o Options) *Disks {
	l := machine.Disks(o.VMConfig, o.StateDir)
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

// Replicates reports whether any disk of the VM is replicated.
func (k *Disks) Replicates() bool { return k != nil && k.layout.Replicates() }

// Layout describes the disks. It returns nil if there are none.
func (k *Disks) Layout() *disk.Layout {
	if k == nil {
		return nil
	}
	return k.layout
}

// sentence returns an error's text on one line, so that it can be part of a reason.
func sentence(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }

// sock returns the unix socket that joins QEMU to a session's stream, on either host. Its path is
// short.
func (k *Disks) sock(s *Session) string {
	key := s.Key("sockets")
	return filepath.Join(k.VMDir, fmt.Sprintf("d-%x", key[:7]))
}

// Moved is called on the pair machine's goroutine after the VM's state has changed. It begins or
// ends the lease. If the VM continues on another host without the images here, it notes them as
// outdated.
func (k *Disks) Moved(m *pair.Machine, to pair.State) {
	if !k.Replicates() {
		return
	}
	if s := k.Session(); s != nil && to == pair.Protected { // as after each checkpoint
		s.flow.EmptyOverlays()
	}
	if to == pair.Unprotected && k.state != to {
		k.Go(func() {
			if err := k.Book.KeepFormer(); err != nil {
				k.Log.Warn().Err(err).Msg("the former images keep their present names")
			}
		})
	}
	k.moveLease(to)
	rec := m.Record()
	if pair.IsDeleted(rec) {
		k.wasDeleted.Store(true)
	}
	// Only in these states may the VM run elsewhere without writing the images here.
	switch to {
	case pair.Ready, pair.Stopped, pair.Fenced, pair.Idle:
	default:
		return
	}
	// The images here are not outdated if the VM has no ownership record yet, or if that record
	// names this host as primary or secondary.
	mayBeCurrent := !rec.Exists() || rec.Primary == k.Host || rec.Secondary == k.Host ||
		to == pair.Idle && m.HasQEMU() // the VM may still continue here
	if mayBeCurrent {
		return
	}
	// This takes no turn at QEMU, because it must neither wait for a launch nor delay a takeover.
	k.Save(func() {
		if g, err := k.layout.Ledger(); err == nil && pair.IsDeleted(rec) && g == (disk.Ledger{Format: g.Format}) {
			// The deleted VM has not used these images, so they belong to a new VM of the same
			// name.
			return
		}
		if err := k.layout.LeftBehind(rec.Primary); err != nil {
			k.Log.Error().Err(err).Msg("cannot save that the disks here are outdated")
		}
	})
}

// moveLease keeps a lease while the VM runs here unprotected. After a power cut, the lease shows
// that only the VM has written the images. It begins as soon as this host claims the VM, because
// the trail ends there, and the power cut that has hit the other host may be about to hit this one.
func (k *Disks) moveLease(to pair.State) {
	from := k.state
	k.state = to
	// cut has the images as of the trail's last round, if a protected VM is being claimed now.
	var cut []images.File
	if t := k.trail.Load(); t != nil && to == pair.Claiming && (from == pair.Protected || from == pair.Checkpointing) {
		cut = t.Files
	}
	// The lease lasts from the claim through the takeover, and until a new copy is complete.
	keepsLease := to == from || to == pair.Syncing || to == pair.Unprotected || to == pair.Promoting && from == pair.Claiming
	if k.endLease != nil && !keepsLease {
		k.endLease()
		k.endLease = nil
	}
	if k.endLease == nil && (cut != nil || to == pair.Unprotected) {
		var ctx context.Context
		ctx, k.endLease = context.WithCancel(k.Ctx)
		k.Go(func() { k.Book.KeepLease(ctx, cut) })
	}
}

// Why extends the reason for the VM's state, if the VM is paused at a disk error.
func (k *Disks) Why(reason string) string {
	if k == nil {
		return reason
	}
	if f, qemu := k.last.Load(), k.QEMU(); f != nil && f.Stopped != "" && qemu != nil && qemu.ID == f.qemu {
		return reason + "; " + f.Text + "; " + f.Stopped
	}
	return reason
}

// Copying returns the progress of the copy under way, or nil if there is none.
func (k *Disks) Copying() *disk.Progress {
	if k == nil {
		return nil
	}
	return k.progress.Load()
}

// Status returns the status of the disks, or nil if there is nothing to report.
func (k *Disks) Status() *api.DiskStatus {
	if k == nil {
		return nil
	}
	known, stream := k.known(), k.Session().Stream()
	d := &api.DiskStatus{Copied: k.copied.Load(), Verifying: k.verifying.Load().status(), Verified: known.Last, Damaged: k.explainFindings(&known)}
	d.Kept, d.OnlyHere = images.SplitKept(k.Book.PeekKept(k.Go))
	if f := k.last.Load(); f != nil {
		d.Fault = &f.DiskFault
	}
	if stream != nil {
		st := stream.Stats()
		d.Out, d.In, d.EarlyWrites = st.Out, st.In, st.Early
	}
	if stream == nil && d.Fault == nil && d.Copied == nil && d.Verified == nil && d.Damaged == "" && d.Kept == nil && d.OnlyHere == nil {
		return nil
	}
	if p := k.progress.Load(); p != nil {
		d.Copying = &api.DiskCopy{Disk: p.Disk, Done: p.Done, Total: p.Total, Changes: p.Changed, Comparing: p.Compared, Pace: k.rate.Pace(p.Total)}
	}
	return d
}
