package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/health/tally"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/internal/util/statefile"
	"colod/qmp/disk"
)

// While the VM is protected, the images of both hosts should be equal. This file verifies that by a
// comparison, on request and regularly, and remembers whose images are damaged.
//
// A comparison cannot tell which of two differing images is the right one. Its result names the
// secondary's as "damaged", because the VM runs on the primary's. The pair machine, which decides
// what this host does with the VM (package pair), is informed of each change. A session is one
// period of replication with another host (session.go), and k.Book has the records of the images
// that other hosts see (package images).

// findings are what verifications have found. They outlive colod.
type findings struct {
	Last *api.DisksVerified `json:"last,omitempty"` // the last verification that this host has made
	// Host is the host whose images are damaged, and How says how they differ. Both are kept until
	// those images are copied again.
	Host string `json:"node,omitempty"`
	How  string `json:"how,omitempty"`
	// With is the host whose images those of Host differ from. It is "" once a third host has the
	// same data.
	With string `json:"with,omitempty"`
	// Unknown is why it is not known whether the images of a host are damaged. It is kept as long
	// as Host would be.
	Unknown string `json:"unknown,omitempty"`
	// Owed says that the last copy has compared only what may have changed, so a full comparison
	// has to follow.
	Owed bool `json:"owed,omitempty"`
	// Copied is when a copy from this host has last made all of the other host's images equal.
	Copied time.Time `json:"copied,omitzero"`
	// Origin is set from the VM's start here until the next copy, if only a trail says that its
	// images are good. A trail is a host's note of when its images were last equal to another
	// host's (trail.go). checkOrigin compares this trail with the other host's before a copy, and
	// so notices if this host was set back together with its notes.
	Origin origin `json:"origin,omitzero"`
}

// damaged notes which host's images are damaged, and how they differ. If host is "", no images are
// damaged.
func (f *findings) damaged(host, how string) { f.Host, f.How, f.With, f.Unknown = host, how, "", "" }

// differ notes that the images of two hosts differ.
func (f *findings) differ(host, with, how string) {
	f.damaged(host, how)
	f.With = with
}

// concerns reports whether a host has one of the two sets of images that differ.
func (f *findings) concerns(host string) bool { return f.Host == host || f.With == host }

// settle notes that the images of the hosts self and other are equal everywhere. A difference from
// a third host's images stays, because nobody has chosen between them.
func (f *findings) settle(self, other string) {
	third := f.Host
	if third == self {
		third = f.With
	}
	if third == "" || third == other {
		f.damaged("", "")
	} else {
		f.damaged(third, f.How)
	}
}

// follow has the findings of the secondary's host follow the primary's status, so that they survive
// a takeover. Before the copy is complete, the findings are still about this host's old images.
func (f *findings) follow(self, primary string, s pair.Status) {
	third := ""
	if s.Identity != nil && s.Identity.Images != nil {
		third = s.Identity.Images.Damaged
	}
	switch {
	case s.State != pair.Protected && s.State != pair.Checkpointing:
	case s.Damage != "":
		f.differ(self, primary, s.Damage)
	case third != "" && third != self && third != primary:
		f.damaged(third, "a comparison has found that the images of host "+third+" are not equal to the VM's")
	default:
		f.damaged("", "")
	}
}

// worse reports whether the images of the given host are the damaged ones, or it is unknown whose
// are. A copy from that host must then not overwrite the other host's images.
func (f *findings) worse(host string) bool { return f.Host == host || f.Unknown != "" }

const findingsKind = "colod-verified-1"

func locateFindings(l *disk.Layout) string { return filepath.Join(l.Dir, "verified.json") }

func (k *Disks) findingsPath() string { return locateFindings(k.layout) }

// known returns the findings. It may be called on any goroutine.
func (k *Disks) known() findings {
	if f := k.findings.Load(); f != nil {
		return *f
	}
	return findings{}
}

// Restore loads the findings of an earlier colod, and reports them to the pair machine.
func (k *Disks) Restore() {
	if !k.Replicates() {
		return
	}
	var f findings
	switch err := statefile.Read(k.findingsPath(), findingsKind, &f); {
	case errors.Is(err, fs.ErrNotExist):
		return
	case err != nil:
		k.Log.Error().Err(err).Msg("it is not known whether the disks of a host are damaged")
		f = findings{Unknown: sentence(err)}
	}
	k.findings.Store(&f)
	k.Book.NoteDamage(f.Host)
	k.Book.NoteDifference(f.concerns(k.Host))
	k.Book.Save()
	k.Post(pair.Damaged{Host: f.Host, How: f.How})
}

// learn changes and saves the findings, and reports to the pair machine whose disks are damaged.
func (k *Disks) learn(change func(*findings)) {
	k.learning.Lock()
	defer k.learning.Unlock()
	f := k.known()
	was := f
	if change(&f); f == was {
		return
	}
	k.findings.Store(&f)
	k.Book.NoteDamage(f.Host)
	k.Book.NoteDifference(f.concerns(k.Host))
	k.Post(pair.Damaged{Host: f.Host, How: f.How})
	k.Save(func() {
		defer k.Book.Save()
		if err := statefile.Write(k.findingsPath(), findingsKind, f); err != nil {
			k.Log.Warn().Err(err).Msg("cannot save what the comparison of the disks has found")
		}
	})
}

// Heard takes the primary's status, which says whether the images here are damaged. It is called on
// the pair machine's goroutine.
func (k *Disks) Heard(m *pair.Machine, s pair.Status) {
	if !k.Replicates() || s.Role != pair.Primary || m.Role() != pair.Secondary || s.Session != m.Session() {
		return
	}
	k.learn(func(f *findings) { f.follow(k.Host, m.Partner(), s) })
}

// copiedWhole notes that a host's images were made equal to those here, whatever they held.
func (k *Disks) copiedWhole(host string) {
	k.learn(func(f *findings) {
		f.settle(k.Host, host)
		f.Owed, f.Copied = false, time.Now()
	})
}

// copiedChanges notes that the other host's images were made equal to those here only where they
// may have differed.
func (k *Disks) copiedChanges() { k.learn(func(f *findings) { f.Owed = true }) }

var (
	errVerifying    = errors.New("the disks are being compared already; colod status shows how far that is")
	errSuperseded   = errors.New("an operator has the disks compared")
	errNotProtected = errors.New("the VM is no longer protected, which has ended the comparison of the disks; start it again when the VM is protected")
)

// verifyWait is how long a verification waits for its turn at a busy QEMU.
const verifyWait = time.Minute

// Verify compares the disks of a protected VM with those of the secondary's host, and reports the
// progress to tell. It ends with ctx.
func (r *Requests) Verify(ctx context.Context, req api.VerifyRequest, tell func(api.DiskCopy)) (*api.DisksVerified, error) {
	if !r.Replicates() {
		return nil, errors.New("the VM has no replicated disks")
	}
	for {
		found, err := r.verify(ctx, req, &verification{tell: tell})
		if !errors.Is(err, errVerifying) {
			return found, err
		}
		if other := r.verifying.Load(); other != nil {
			if !other.background {
				return nil, err
			}
			other.cancel(errSuperseded)
			<-other.done
		}
	}
}

// verify makes one comparison, for an operator or in the background, and stores its result. It
// fails with errVerifying while another comparison runs.
func (r *Requests) verify(ctx context.Context, req api.VerifyRequest, progress *verification) (*api.DisksVerified, error) {
	state, role, why := r.Where()
	qemu, s := r.QEMU(), r.Session()
	switch {
	case role != pair.Primary || qemu == nil:
		return nil, fmt.Errorf("the VM does not run on host %s; %s", r.Host, state.Describe(why))
	case state != pair.Protected && state != pair.Checkpointing || s == nil:
		return nil, fmt.Errorf("the disks of both hosts can only be compared while the VM is protected; %s", state.Describe(why))
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	progress.cancel, progress.done = cancel, make(chan struct{})
	if !r.verifying.CompareAndSwap(nil, progress) {
		return nil, errVerifying
	}
	defer close(progress.done)
	defer r.verifying.Store(nil)
	defer context.AfterFunc(s.Ctx, func() { cancel(errNotProtected) })()
	defer context.AfterFunc(r.Ctx, func() { cancel(errors.New("colod is being stopped")) })()

	began := time.Now()
	do := r.stepper(qemu)
	var giveWay func() bool
	if progress.background {
		free, err := s.reserveOtherHost(ctx)
		if err != nil {
			return nil, cmp.Or(context.Cause(ctx), err)
		}
		defer free()
		giveWay = r.watchContention(ctx, qemu)
	}
	found, err := r.layout.Verify(ctx, disk.Verify{
		Dial:   func(ctx context.Context) (io.ReadWriteCloser, error) { return s.connect(ctx, forSums) },
		Secret: s.Key("sums"), Server: r.server(), Do: do, AwaitWrites: s.awaitWrites,
		Rate: cmp.Or(req.Rate, int64(site.ReadLive(r.Ctx, r.VMConfig).Verify.Rate)), GiveWay: giveWay, Progress: progress.note,
	})
	if err != nil {
		if s.Ctx.Err() == nil {
			if err := do(r.Ctx, r.layout.EndVerify); err != nil {
				r.Log.Debug().Err(err).Msg("what the comparison of the disks needed is removed later")
			}
		}
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	v := resultOf(&found, r.Host, s.With)
	v.Took = time.Since(began).Milliseconds()
	r.noteVerified(v)
	return v, nil
}

func resultOf(found *disk.Verified, primary, secondary string) *api.DisksVerified {
	v := &api.DisksVerified{
		Time: time.Now(), Primary: primary, Secondary: secondary,
		Compared: found.Compared, Equal: found.Bytes == 0, Differs: found.Bytes, Busy: found.Busy, Unread: found.Unread, Partly: found.Partly,
	}
	for _, p := range found.Differs {
		v.Parts = append(v.Parts, api.DiskPart{Disk: p.Disk, Offset: p.Off, Length: p.Len})
	}
	return v
}

// noteVerified stores the result of a verification, and makes an event of it.
func (k *Disks) noteVerified(v *api.DisksVerified) {
	how := describeDifferences(v)
	k.learn(func(f *findings) {
		if f.Last, f.Owed = v, false; v.Equal {
			f.settle(v.Primary, v.Secondary)
		} else {
			f.differ(v.Secondary, v.Primary, how)
		}
	})
	text := fmt.Sprintf("the disks of hosts %s and %s are equal: %s compared", v.Primary, v.Secondary, config.Size(v.Compared))
	if !v.Equal {
		text = damageText(how, k.VMConfig.Name)
		k.Log.Error().Msg(text)
	}
	k.Say(text)
}

// explainFindings returns what operators read of damage; "" if there is none.
func (k *Disks) explainFindings(f *findings) string {
	switch vm := k.VMConfig.Name; {
	case f.Unknown != "":
		return "it is not known whether the disks of a host are damaged: " + f.Unknown +
			"; so the other host keeps its own when the VM is copied there. colod disk repair " + vm + " copies it now"
	case k.isAboutThirdHost(f):
		return fmt.Sprintf("the disks differ: %s. Host %s keeps its images, which may be the good ones: see colod disk list %s. "+
			"colod disk repair %[3]s chooses the VM's present disks", f.How, f.Host, vm)
	case f.Host != "":
		return damageText(f.How, vm)
	}
	return ""
}

// isAboutThirdHost reports whether the images that differ are on neither host of the session.
func (k *Disks) isAboutThirdHost(f *findings) bool {
	s := k.Session()
	return s != nil && f.Host != "" && f.Host != k.Host && f.Host != s.With
}

// damageText is what operators read of disks that differ.
func damageText(how, name string) string {
	return fmt.Sprintf("the disks differ: %s. %s", how, ExplainChoice(name))
}

// mostNamed is how many differing parts a message names.
const mostNamed = 3

// describeDifferences says in one sentence which parts of the disks differ.
func describeDifferences(v *api.DisksVerified) string {
	var parts []string
	for i, p := range v.Parts {
		if i == mostNamed {
			parts = append(parts, "and so on")
			break
		}
		parts = append(parts, fmt.Sprintf("disk %d bytes %d to %d", p.Disk, p.Offset, p.Offset+p.Length-1))
	}
	least := ""
	if v.Partly {
		least = "at least "
	}
	return fmt.Sprintf("%s%d KiB differ between hosts %s and %s (%s)", least, v.Differs>>10, v.Primary, v.Secondary, strings.Join(parts, ", "))
}

const (
	dueEvery   = time.Minute // how often colod checks whether a verification is due
	verifyLate = time.Hour   // the wait after a verification that has failed
)

// verifySlot lets this host take part in only one regular comparison at a time, whichever VM it is
// for, and in either role.
var verifySlot = make(chan struct{}, 1)

// answering counts the comparisons for which this host reads a secondary's images. No regular
// comparison begins here meanwhile.
var answering atomic.Int32

// takeVerifySlot reports whether a regular comparison may begin. The caller then frees the slot.
func takeVerifySlot() bool {
	if answering.Load() > 0 {
		return false
	}
	select {
	case verifySlot <- struct{}{}:
		return true
	default:
		return false
	}
}

// reserveOtherHost takes the slot of the secondary's host, until free is called or the session
// ends. It fails with errVerifying if that host is busy.
func (s *Session) reserveOtherHost(ctx context.Context) (free func(), err error) {
	conn, err := s.connect(ctx, forRound)
	if err != nil {
		return nil, err
	}
	t := newTalker(conn, s)
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var w word
	if err = t.send(word{Reserve: true}); err == nil {
		w, err = t.receive(noteTimeout)
	}
	if w.Busy {
		err = errVerifying
	}
	if err != nil {
		t.close()
		return nil, err
	}
	return t.close, nil
}

// holdVerifySlot is the secondary's side of reserveOtherHost.
func holdVerifySlot(t *talker) error {
	if !takeVerifySlot() {
		return t.send(word{Busy: true})
	}
	defer func() { <-verifySlot }()
	if err := t.send(word{Done: true}); err != nil {
		return err
	}
	_, _ = t.receive(0) // nothing more is sent, so this waits for the end of the connection
	return nil
}

// keepVerified compares the disks regularly, and after a copy of changes, on a goroutine of its
// own.
func (r *Requests) keepVerified() {
	t := time.NewTicker(dueEvery)
	defer t.Stop()
	var failedAt time.Time
	// A comparison that ended with its session says nothing about the next one.
	var failedIn *Session
	for {
		select {
		case <-r.Ctx.Done():
			return
		case <-t.C:
		}
		r.reportDisplaced()
		state, role, _ := r.Where()
		known := r.known()
		wanted := known.isVerifyDue(site.ReadLive(r.Ctx, r.VMConfig).Verify, time.Now())
		session := r.Session()
		hasJustFailed := session == failedIn && time.Since(failedAt) < verifyLate
		cannotVerify := role != pair.Primary || state != pair.Protected && state != pair.Checkpointing
		if cannotVerify || !wanted || hasJustFailed || !takeVerifySlot() {
			continue
		}
		_, err := r.verify(r.Ctx, api.VerifyRequest{}, &verification{tell: func(api.DiskCopy) {}, background: true})
		<-verifySlot
		// It is no failure if colod ends, the protection ends, or another comparison runs instead.
		if err != nil && r.Ctx.Err() == nil && !errors.Is(err, errNotProtected) && !errors.Is(err, errSuperseded) && !errors.Is(err, errVerifying) {
			failedAt, failedIn = time.Now(), session
			r.Log.Warn().Err(err).Msg("the regular comparison of the disks has failed; it is tried again in an hour, or when the VM is protected again")
		}
	}
}

// isVerifyDue reports whether the disks are to be compared again. A whole copy counts as a
// comparison. The clock may have been set back since.
func (f *findings) isVerifyDue(v config.Verify, now time.Time) bool {
	isRecent := func(t time.Time) bool { return now.Sub(t).Abs() < v.Interval() }
	return f.Owed || !isRecent(f.Copied) && (f.Last == nil || !isRecent(f.Last.Time))
}

// damagedHere notes a difference that was found after a switchover from another host. That host
// keeps its images permanently when the VM is protected again.
func (k *Disks) damagedHere(from string, damage *disk.DamageError) {
	how := describeDifferences(resultOf(&damage.Verified, from, k.Host))
	k.learn(func(f *findings) { f.differ(k.Host, from, how) })
	text := fmt.Sprintf("the VM has moved to disks that may be damaged: %s; host %s keeps its own", how, from)
	k.Log.Error().Msg(text)
	k.Say(text)
}

// verification is the progress of a running comparison of the disks.
type verification struct {
	background bool // nobody waits for it, so an operator's verification takes its place
	cancel     context.CancelCauseFunc
	done       chan struct{}

	tell func(api.DiskCopy)
	rate tally.Rate
	last time.Time
	now  atomic.Pointer[api.DiskCopy]
}

// tellEvery is the time between two reports of a verification's progress.
const tellEvery = 500 * time.Millisecond

// note records and reports the progress. It is called on the verification's goroutine.
func (v *verification) note(p disk.Progress) {
	now := time.Now()
	was := v.now.Load()
	// A disk's first and last progress are always reported, and the others every tellEvery.
	if was != nil && was.Disk == p.Disk && now.Sub(v.last) < tellEvery && p.Done < p.Total {
		return
	}
	if was == nil || was.Disk != p.Disk {
		v.rate.Reset()
	}
	v.last = now
	v.rate.Note(now, p.Done)
	c := api.DiskCopy{Disk: p.Disk, Done: p.Done, Total: p.Total, Comparing: true, Background: v.background, Pace: v.rate.Pace(p.Total)}
	v.now.Store(&c)
	v.tell(c)
}

// status returns the progress, or nil if no verification runs. It may be called on any goroutine.
func (v *verification) status() *api.DiskCopy {
	if v == nil {
		return nil
	}
	return v.now.Load()
}

// ExplainChoice follows the news that the disks of a VM's two hosts differ.
func ExplainChoice(vm string) string {
	return "colod cannot tell which are damaged, and keeps both. colod disk repair " + vm + " chooses the primary's, and colod migrate " + vm + " --force the secondary's"
}
