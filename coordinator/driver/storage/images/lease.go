package images

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"colod/coordinator/pair/identity"
	"colod/internal/sys/procstat"
	"colod/internal/util/bounded"
	"colod/internal/util/coarse"
	"colod/internal/util/statefile"
	"colod/qmp/disk"
)

// This file has the lease, and keeps the one of an unprotected VM. Without a lease, the images of a
// host that has lost power would count as possibly changed, and the other host would keep its own.
//
// An epoch is a time in which one host wrote the VM's disks, unprotected or with one secondary. The
// host's history lists them, and Head is the newest one. A "cut" is the end of the replication,
// when this host claims a protected VM for itself.
//
// For example, the power fails at second 10, and the saved lease ends at second 12. After the
// reboot, the image's record still says that a QEMU has the image open. If the image was last
// changed at second 10, the lease covers that change. If a rescue system wrote the image at second
// 300, the lease does not, and noteGaps registers that the image may not be as the VM left it.

// Lease shows after a power cut that nothing but the VM has written the images. While the VM runs,
// colod keeps saving a time that is slightly in the future. A change after that time is not the
// VM's.
type Lease struct {
	// Until is the latest time at which the VM may have changed an image, in ns since 1970.
	Until int64  `json:"until_ns"`
	Boot  string `json:"boot"` // identifies the host's boot in which the lease was saved
}

const (
	// LeaseTime is too short to start another system on a host that has lost power.
	LeaseTime = 3 * time.Second
	// LeasePoll is how often the holder of a lease checks whether to renew it.
	LeasePoll = 200 * time.Millisecond
)

// FindLastChange returns the latest ctime of the replicated image files, in ns since 1970. Unlike
// the mtime, no program can set it back.
func FindLastChange(l *disk.Layout) (last int64) {
	for i := range l.Disks {
		var st unix.Stat_t
		if d := &l.Disks[i]; d.Kind == disk.Replicated && unix.Stat(d.Path, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFREG {
			last = max(last, st.Ctim.Nano())
		}
	}
	return last
}

// Renew moves the lease ahead of the last change and of the clock, and reports whether it is time
// to save the lease. The lease must not run out while the VM writes nothing, because the power may
// fail just after the next write. last is the time of the last change, or 0 if no image has times.
func (l *Lease) Renew(last int64) (isDue bool) {
	now, oldUntil := time.Now().UnixNano(), l.Until
	l.Until = max(last, now) + int64(LeaseTime)
	runsOut := last != 0 && time.Duration(oldUntil-now) < LeaseTime/3
	// Saving is due if a write has used a third of the old lease, if that lease is about to run
	// out, or if the clock was set back.
	return time.Duration(oldUntil-last) < LeaseTime*2/3 || runsOut || l.Until < oldUntil
}

var sinceBoot = procstat.SinceBoot // a variable, because tests cannot reboot the host

// Covers reports whether the VM may have made the last change. boot identifies the host's present
// boot. If the lease is from an earlier boot, the change must also be from before the present one,
// because the VM's QEMU ended with its boot.
func (l *Lease) Covers(last int64, boot string) bool {
	return last <= l.Until && (boot == l.Boot || last < sinceBoot().UnixNano())
}

// aloneLease is the lease of an unprotected VM. A protected VM has its lease in the trail of
// package storage.
type aloneLease struct {
	Epoch identity.Epoch `json:"epoch"` // the host's newest epoch when the lease began
	// Cut is set if the lease began when the replication was cut. It has the identity and the
	// modification time of each image file, as of the last time that both hosts flushed their
	// images. Such a lease holds for the rest of Epoch, and for the next one.
	Cut []File `json:"cut,omitempty"`
	// Lease comes last, where [statefile.Renew] can overwrite it.
	Lease
}

const leaseKind = "colod-lease-1"

func (b *Book) locateLease() string { return filepath.Join(b.Layout.Dir, "lease.json") }

// KeepLease renews the lease of an unprotected VM, until ctx ends. cut is aloneLease.Cut, or nil.
func (b *Book) KeepLease(ctx context.Context, cut []File) {
	saved := aloneLease{Epoch: b.own.Load().Head(), Cut: cut,
		Boot: b.boot} // without it, the lease vouches for nothing
	for ctx.Err() == nil {
		if next := saved; next.Renew(FindLastChange(b.Layout)) && statefile.Renew(b.locateLease(), leaseKind, next) == nil {
			saved = next
		}
		_ = bounded.Sleep(ctx, coarse.Shorten(LeasePoll))
	}
}

// isLeased reports whether the host has lost power while the VM ran unprotected on an image, and
// nothing has written the image since. A lease from the present boot does not count, because
// somebody may have started the VM by hand. A block device has no times that would show a write.
// f.now is the image as it is now, and f.record is what colod has stored about it.
//
// A host that is restored as a whole block device gets its lease back too, and looks as if it had
// lost power. Its images then get no gap, so a former secondary does not keep its own.
func (b *Book) isLeased(f *finding) bool {
	var lease aloneLease
	// A lease that cannot be read stays empty, and has no boot.
	_ = statefile.Read(b.locateLease(), leaseKind, &lease)
	isOfEarlierBoot := lease.Boot != "" && lease.Boot != b.boot
	if slices.ContainsFunc(lease.Cut, func(synced File) bool { return synced.Is(f.now) && f.now.Modified < synced.Modified }) {
		return false // the same file is older than at that flush, so it was set back
	}
	return isOfEarlierBoot && b.hasLeasedEpoch(lease, f.record.Epoch) && !f.now.isDevice() && lease.Covers(FindLastChange(b.Layout), b.boot)
}

// hasLeasedEpoch reports whether the lease holds for the epoch e, and no other host got writes of
// that epoch after the lease began.
func (b *Book) hasLeasedEpoch(lease aloneLease, e identity.Epoch) bool {
	h := b.own.Load()
	// Another host holds the disks as of e, so it has received writes of that epoch.
	isShared := slices.ContainsFunc(h.Holders, func(o identity.Holder) bool { return o.Name != b.Host && o.Epoch == e })
	switch at := slices.Index(h.Epochs, lease.Epoch); {
	case at < 0: // the history does not have the lease's epoch
		return false
	case e == lease.Epoch: // after a cut, the other host has got no more writes
		return lease.Cut != nil || !isShared
	default: // a lease from a cut also covers the unprotected epoch that follows
		return lease.Cut != nil && !isShared && slices.Index(h.Epochs, e) == at+1
	}
}
