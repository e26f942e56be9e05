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
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/coordinator/pair/restart"
	"colod/coordinator/witness"
	"colod/internal/util/bounded"
	"colod/qmp"
)

// This file has the type for operators' requests, and two of them: the enlargement and the repair
// of the disks.
//
// The pair machine (package pair) decides what this host does with the VM. OpAlone asks it to end
// the secondary, and OpProtect to make a new one. r.known() has the findings: Host is the host
// whose images are damaged, and Unknown is set if that cannot be told (verify.go). Images are
// "unchecked" if they may have changed while the VM was off (doubt.go). A host "keeps" its images
// by renaming them before it receives a copy (package images).

// Requests carries out what operators ask of a VM's disks. For a VM without disks it refuses all
// requests.
type Requests struct {
	*Disks
	RequestOptions

	rollback rollbackState

	saving sync.Mutex // held during any operation on the VM's snapshots
	// sharing cancels such an operation if it runs in the background, see ShareLater.
	sharing atomic.Pointer[context.CancelFunc]
	// giveUp ends the saving of the VM's memory; nil: it is not being saved.
	giveUp atomic.Pointer[context.CancelFunc]

	// blocked is the host whose last refusal was for an image that it cannot keep.
	blocked atomic.Pointer[string]
	// hasRepairFailed is set once a Repair has shown such a refusal to the operator.
	hasRepairFailed atomic.Bool
	// overwrite is the host whose images an operator allows to be overwritten; nil: none.
	overwrite atomic.Pointer[string]
}

// RequestOptions are what Requests needs from the VM's driver, in addition to [Options].
type RequestOptions struct {
	// Where returns the pair machine's state, this host's role, and the reason for the state.
	Where func() (state pair.State, role pair.Role, why string)
	// Record returns the ownership record as the pair machine knows it.
	Record func() witness.Record
	// Witness returns why the witness would not let the ownership record be changed now.
	Witness func(context.Context) error
	// Released returns an error if a QEMU that colod has let go still runs the VM here.
	Released func() error
	// Ask has the pair machine do something, and waits for the result.
	Ask func(context.Context, pair.Ask) error
	// AskIf is Ask with a condition. may is called on the pair machine's goroutine right before,
	// and refuses the request by returning an error.
	AskIf func(ctx context.Context, a pair.Ask, may func(*pair.Machine) error) error
	// StoreWish stores a request to restart the VM, with a condition as for AskIf. ReadWish returns
	// the progress of that restart.
	StoreWish func(ctx context.Context, w restart.Wish, may func(*pair.Machine) error) error
	ReadWish  func() restart.Progress
	Backups   Backups
	// DescribeVM describes the QEMU that runs here, for a later QEMU that is to resume from its
	// memory. Fits returns why no QEMU on this host can resume from memory with that description.
	DescribeVM func() (json.RawMessage, error)
	Fits       func(vm json.RawMessage) error
}

// Backups read what the disks of a running VM hold at one moment.
type Backups interface {
	Backup(ctx context.Context, req api.BackupRequest, at platform.Moment, begun func(*api.BackupSnapshot) error) error
	Reader(id string) (func(io.ReadWriteCloser) error, error)
	Progress(id string, p api.BackupProgress) error
}

// Start begins the work that needs no request: the regular comparison of the disks, and the rest of
// an interrupted rollback.
func (r *Requests) Start() {
	if !r.Replicates() {
		return
	}
	r.Go(r.keepVerified)
	r.resumeRollback()
}

// Resize gives the disks of an unprotected VM the sizes that this host's configuration has. The VM
// keeps running.
func (r *Requests) Resize(ctx context.Context) ([]api.DiskResized, error) {
	if !r.Replicates() {
		return nil, errors.New("the VM has no disks that could be enlarged while it runs")
	}
	state, role, why := r.Where()
	qemu := r.QEMU()
	switch {
	case role != pair.Primary || qemu == nil:
		return nil, fmt.Errorf("the VM does not run on host %s; %s", r.Host, state.Describe(why))
	case slices.Equal(r.layout.Sizes(), r.layout.Configured()):
		return []api.DiskResized{}, nil
	case state == pair.Syncing:
		return nil, fmt.Errorf("the VM is being copied to the other host, which enlarges its disks if both hosts have the new size; see colod status: %s", why)
	case state != pair.Unprotected:
		return nil, errors.New("the VM is protected, so its disks grow as soon as both hosts have the new size: write it into colod.yaml on the other host too, and run colod reload there")
	}
	all := []api.DiskResized{}
	err := r.Turns.Step(ctx, qemu, func(ctx context.Context, q *qmp.Monitor) error {
		grown, err := r.enlarge(ctx, qemu, q, nil)
		for _, g := range grown {
			all = append(all, api.DiskResized{Disk: g.Disk, From: g.From, To: g.To})
		}
		return err
	})
	return all, err
}

// Repair has the disks of the VM copied to the secondary's host again, and returns when the VM is
// protected. That host keeps its images, because they may be the good ones.
//
// Repair is called for colod disk repair, on the primary's host. If the other host cannot keep its
// images, Repair fails with that host's refusal, which names them. Only a Repair after such a
// refusal, and with hasConsent, allows that they are overwritten (MayOverwrite).
func (r *Requests) Repair(ctx context.Context, hasConsent bool) error {
	if !r.Replicates() {
		return errors.New("the VM has no replicated disks")
	}
	state, role, why := r.Where()
	// If a host has refused a secondary because it cannot keep an image, the repair is the
	// operator's permission to overwrite that image. A protected VM needs no such permission.
	blocked := r.blocked.Load()
	// Images that differ may be the only good ones, so the refusal of an automatic protection is
	// not enough for them.
	needsWarning := blocked != nil && r.known().Host == *blocked && !r.hasRepairFailed.Load()
	if state == pair.Protected || state == pair.Checkpointing || needsWarning {
		blocked = nil
	}
	if blocked != nil && !hasConsent && role == pair.Primary {
		return fmt.Errorf("nothing was done: host %s cannot keep its images. Free some space there, or allow to overwrite them: "+
			"colod disk repair %s --force, or overwrite=true in the API", *blocked, r.VMConfig.Name)
	}
	r.overwrite.Store(blocked)
	defer r.overwrite.Store(nil)
	switch {
	case role != pair.Primary:
		return fmt.Errorf("the VM does not run on host %s; %s", r.Host, state.Describe(why))
	case r.known().Host == r.Host && blocked == nil:
		return errors.New("the VM already runs on the disks that differed, and the other host keeps its own: see colod disk list " + r.VMConfig.Name)
	// No damage is known, but the VM was started from images that may have changed. The operator
	// vouches for them.
	case r.known().Host == "" && r.layout.Unchecked():
		if err := r.layout.NoteChecked(); err != nil {
			return err
		}
		return r.askWithRetries(ctx, pair.OpProtect, always)
	case blocked != nil: // the permission to overwrite was all that the other host lacked
		return r.askWithRetries(ctx, pair.OpProtect, always)
	case r.known().Host == "" && r.known().Unknown == "":
		return fmt.Errorf("no damage of the disks is known; colod disk verify %s looks for it", r.VMConfig.Name)
	}
	if (state == pair.Protected || state == pair.Checkpointing) && r.chooseOverThirdHost() {
		return nil
	}
	// The disks differ, or may. End the secondary, and protect the VM again.
	r.blocked.Store(nil)
	if state != pair.Unprotected {
		if err := r.Ask(ctx, pair.Ask{Op: pair.OpAlone, Why: "an operator asked to copy the disks again, because they differ"}); err != nil {
			return err
		}
	}
	err := r.askWithRetries(ctx, pair.OpProtect, func() bool { return r.blocked.Load() == nil })
	if err != nil && r.blocked.Load() != nil {
		r.hasRepairFailed.Store(true)
		return fmt.Errorf("nothing was overwritten, and the VM runs unprotected: %w", err)
	}
	if err == nil { // another host than before may have got the secondary
		r.chooseOverThirdHost()
	}
	return err
}

// chooseOverThirdHost drops a finding about a host that has no copy of the VM, and reports whether
// there was one. That host still keeps its images when it gets a copy.
func (r *Requests) chooseOverThirdHost() bool {
	if known := r.known(); !r.isAboutThirdHost(&known) {
		return false
	}
	r.Book.Distrust()
	r.learn(func(f *findings) { f.damaged("", "") })
	return true
}

// NoteAnswer takes a host's answer to a request for a secondary; refusal is "" if the host has
// agreed. NoteAnswer gets only the text of a refusal, so prefer NoteRefusal for refusals.
func (r *Requests) NoteAnswer(host, refusal string) {
	if refusal == "" {
		r.blocked.Store(nil)
		r.hasRepairFailed.Store(false)
		return
	}
	r.NoteRefusal(host, pair.Refused{Reason: refusal})
}

// NoteRefusal remembers a host that runs no secondary because one of its images is in the way.
func (r *Requests) NoteRefusal(host string, refusal pair.Refused) {
	switch refusal.FindCause(host) {
	case pair.CauseMustKeepImage:
		r.blocked.Store(&host)
	case pair.CauseCannotSetAside: // the images were to be kept only as a precaution, which now ends
		r.blocked.Store(&host)
		r.keepOther.Store(false)
	}
}

// MayOverwrite reports whether an operator allows a host's images to be overwritten if they cannot
// be kept.
func (r *Requests) MayOverwrite(host string) bool {
	named := r.overwrite.Load()
	return named != nil && *named == host
}

// readyWait is how long a host whose secondary was ended may take until it can run a secondary
// again.
const readyWait = 30 * time.Second

func always() bool { return true }

// askWithRetries has the pair machine carry out op, which may be refused until something else has
// ended. It retries for up to readyWait, as long as again returns true.
func (r *Requests) askWithRetries(ctx context.Context, op pair.Op, again func() bool) error {
	var err error
	_ = bounded.PollFor(ctx, readyWait, 200*time.Millisecond, func() (bool, error) {
		err = r.Ask(ctx, pair.Ask{Op: op})
		return err == nil || !again(), nil
	})
	return err
}

// Keeps reports what the given host is to do with its images when the disks here are copied there.
// The driver calls it for each request for a secondary.
//   - former says that the images there may be better than those here. That host then keeps its
//     images after the copy too (images.Copy.Keep).
//   - doubtful says that the images there are to be kept at least until the copy is whole
//     (images.Copy.Hold). It is also set after a start from disks that an operator has chosen. A
//     rollback asks for it until that host cannot keep the images.
func (k *Disks) Keeps(host string) (former, doubtful bool) {
	if !k.Replicates() {
		return false, false
	}
	// A comparison cannot tell which images are the damaged ones, and an operator who asks for a
	// repair may not know either. So the other host's are kept, whichever host the finding names.
	known := k.known()
	former = known.worse(k.Host) || known.Host == host || k.layout.Unchecked()
	return former, former || k.layout.Doubtful() || k.keepOther.Load()
}
