package storage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/arbiter"
	"colod/coordinator/internal/restart"
	"colod/coordinator/pair"
	"colod/coordinator/platform"
	"colod/qmp"
)

// Requests are what operators ask of a guest's disks. A guest without disks refuses all of them.
type Requests struct {
	*Disks
	RequestOptions

	rollback rollbackState

	saving  sync.Mutex                         // held while something is done with the guest's snapshots
	sharing atomic.Pointer[context.CancelFunc] // ends what nobody waits for of that
	giveUp  atomic.Pointer[context.CancelFunc] // ends the saving of the guest's memory; nil: it is not being saved

	blocked   atomic.Pointer[string] // the node whose last refusal was for an image that it cannot keep
	overwrite atomic.Pointer[string] // the node whose images an operator lets be overwritten; nil: none
}

// RequestOptions are what they need of the pair besides.
type RequestOptions struct {
	Where    func() (state pair.State, role pair.Role, why string)
	Record   func() arbiter.Record                 // as the pair knows it
	Arbiter  func(context.Context) error           // says why it would not let the record be changed now
	Released func() error                          // says whether a VM that was let go still runs the guest here
	Ask      func(context.Context, pair.Ask) error // has the pair's machine do something, and waits for it
	// AskIf is Ask, if may allows it, which is called on the machine's goroutine right before.
	AskIf func(ctx context.Context, a pair.Ask, may func(*pair.Machine) error) error
	// StoreWish has the guest restarted, if may allows it as for AskIf. ReadWish says how far that is.
	StoreWish func(ctx context.Context, w restart.Wish, may func(*pair.Machine) error) error
	ReadWish  func() restart.Progress
	Backups   Backups
	// Guest describes the VM that runs here, for another one that is to go on with its memory. Fits says why none can do that on this node.
	Guest func() (json.RawMessage, error)
	Fits  func(guest json.RawMessage) error
}

// Backups read what the disks of a running guest hold at one moment.
type Backups interface {
	Backup(ctx context.Context, req api.BackupRequest, at platform.Moment, begun func(*api.BackupSnapshot) error) error
	Reader(id string) (func(io.ReadWriteCloser) error, error)
	Progress(id string, p api.BackupProgress) error
}

// Start begins what is done without a request.
func (r *Requests) Start() {
	if !r.Replicates() {
		return
	}
	r.Go(r.keepVerified)
	r.resumeRollback()
}

// Resize gives the disks of a guest that is not protected the sizes that the configuration here has. The guest runs.
func (r *Requests) Resize(ctx context.Context) ([]api.DiskResized, error) {
	if !r.Replicates() {
		return nil, errors.New("the VM has no disks that could be enlarged while it runs")
	}
	state, role, why := r.Where()
	vm := r.VM()
	switch {
	case role != pair.Speaker || vm == nil:
		return nil, fmt.Errorf("the VM does not run on host %s; %s", r.Node, state.Describe(why))
	case slices.Equal(r.layout.Sizes(), r.layout.Configured()):
		return []api.DiskResized{}, nil
	case state == pair.Syncing:
		return nil, fmt.Errorf("the VM is being copied to the other host, which enlarges its disks if both hosts have the new size; see colod status: %s", why)
	case state != pair.Solo:
		return nil, errors.New("the VM is protected, so its disks grow as soon as both hosts have the new size: write it into colod.yaml on the other host too, and run colod reload there")
	}
	all := []api.DiskResized{}
	err := r.Turns.Step(ctx, vm, func(ctx context.Context, q *qmp.Monitor) error {
		grown, err := r.enlarge(ctx, vm, q, nil)
		for _, g := range grown {
			all = append(all, api.DiskResized{Disk: g.Disk, From: g.From, To: g.To})
		}
		return err
	})
	return all, err
}

// Repair has the disks of the guest copied to the secondary's node again, and returns when the guest is protected. The images there are
// kept until the copy is whole, if there is room for both.
func (r *Requests) Repair(ctx context.Context) error {
	if !r.Replicates() {
		return errors.New("the VM has no replicated disks")
	}
	state, role, why := r.Where()
	blocked := r.blocked.Load()
	if state == pair.Protected || state == pair.Checkpointing {
		blocked = nil
	}
	r.overwrite.Store(blocked)
	defer r.overwrite.Store(nil)
	switch {
	case role != pair.Speaker:
		return fmt.Errorf("the VM does not run on host %s; %s", r.Node, state.Describe(why))
	case r.known().Node == r.Node && blocked == nil:
		return errors.New("the VM runs on the damaged disks, so there are no better ones to copy; the other host keeps its undamaged ones: see colod events there")
	case r.known().Unknown != "":
		r.learn(func(f *findings) { f.damaged("", "") })
		r.keepOther.Store(true)
		return r.soon(ctx, pair.OpProtect, always)
	case r.known().Node == "" && r.layout.Unchecked():
		if err := r.layout.NoteChecked(); err != nil {
			return err
		}
		return r.soon(ctx, pair.OpProtect, always)
	case blocked != nil:
		return r.soon(ctx, pair.OpProtect, always)
	case r.known().Node == "":
		return fmt.Errorf("no damage of the disks is known; colod disk verify %s looks for it", r.Pair.Name)
	}
	r.repair.Store(true)
	defer r.repair.Store(false)
	r.chosen.Add(1)
	defer r.chosen.Add(-1)
	if err := r.Ask(ctx, pair.Ask{Op: pair.OpAlone, Why: "an operator asked to copy the damaged disks of host " + r.known().Node + " again"}); err != nil {
		return err
	}
	err := r.soon(ctx, pair.OpProtect, r.repair.Load)
	if err == nil || ctx.Err() != nil || r.repair.Load() {
		return err
	}
	r.Say("the damaged disks are repaired in place, because they cannot be kept: " + sentence(err))
	return r.soon(ctx, pair.OpProtect, always)
}

// NoteAnswer takes a node's answer to a request for a secondary; refusal is "" if it has agreed.
// It gets only the words of a refusal, so prefer NoteRefusal for one.
func (r *Requests) NoteAnswer(node, refusal string) {
	if refusal == "" {
		r.blocked.Store(nil)
		return
	}
	r.NoteRefusal(node, pair.Refused{Reason: refusal})
}

// NoteRefusal remembers a host that runs no secondary because one of its images is in the way.
func (r *Requests) NoteRefusal(host string, refusal pair.Refused) {
	if cause := refusal.FindCause(host); cause == pair.CauseMustKeepImage || cause == pair.CauseCannotSetAside {
		r.blocked.Store(&host)
	}
}

// MayOverwrite reports whether an operator lets the images of a node be overwritten that cannot be kept.
func (r *Requests) MayOverwrite(node string) bool {
	named := r.overwrite.Load()
	return named != nil && *named == node
}

// readyWait is how long a node that was let go may take until it can run a secondary again.
const readyWait = 30 * time.Second

func always() bool { return true }

// soon has the pair's machine do something that may have to wait for the end of something else. It tries again for a while, as long as again
// says so.
func (r *Requests) soon(ctx context.Context, op pair.Op, again func() bool) error {
	for limit := time.Now().Add(readyWait); ; {
		err := r.Ask(ctx, pair.Ask{Op: op})
		if err == nil || time.Now().After(limit) || !again() {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// Keeps says whether the disks here are damaged or may be, and those of a node to which they are copied were not; and whether the images there are to be
// kept until the copy is whole. An operator's repair asks for that with the first attempt alone.
func (k *Disks) Keeps(node string) (former, doubtful bool) {
	if !k.Replicates() {
		return false, false
	}
	known := k.known()
	// A comparison cannot tell which images are the damaged ones.
	isUndecided := known.Node == node && (k.chosen.Load() == 0 || known.Elder == node)
	former = known.worse(k.Node) || isUndecided || k.layout.Unchecked()
	return former, former || k.layout.Doubtful() || k.repairs(node) || k.keepOther.CompareAndSwap(true, false)
}

func (k *Disks) repairs(node string) bool {
	return k.known().Node == node && k.repair.CompareAndSwap(true, false)
}
