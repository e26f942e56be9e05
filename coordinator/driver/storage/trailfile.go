package storage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"colod/coordinator/driver/storage/images"
	"colod/internal/sys/procstat"
	"colod/internal/util/atomicfile"
	"colod/internal/util/bounded"
	"colod/internal/util/statefile"
	"colod/qmp/disk"
)

// This file stores and removes the trail: a host's note of when its images were last equal to
// another host's, which lets the next copy skip what has not changed (trail.go). The trail changes
// in memory first, and its file follows. So a state_dir that hangs delays only the callers that
// need the file.
//
// The trail claims that the images have no unrecorded write, so it must be void before such a
// write. It holds only while no image has changed after its lease, a time that is at most a few
// seconds ahead. So a file that cannot be removed is made void by a change after that time.

const trailKind = "colod-trail-1"

// removalWait is longer than the trail's lease. A write after that time shows that the trail's file
// is no longer valid.
const removalWait = images.LeaseTime + time.Second

func (k *Disks) trailPath() string { return filepath.Join(k.layout.Dir, "trail.json") }

// changeTrail saves what change makes of a copy of the trail, unless it returns false. Without a
// trail, change gets an empty one.
func (k *Disks) changeTrail(change func(*trail) bool) error {
	return k.changeTrailBy(statefile.Write, change)
}

// noteWriter is [statefile.Write] or [statefile.Renew].
type noteWriter func(path, kind string, v any) error

func (k *Disks) changeTrailBy(write noteWriter, change func(*trail) bool) error {
	boot, err := procstat.Boot()
	if err != nil {
		return err
	}
	k.trailing.Lock()
	var t trail
	if was := k.trail.Load(); was != nil {
		t = *was
	}
	isChanged := change(&t)
	if t.Boot = boot; isChanged {
		k.trail.Store(&t) // the file may have the change in spite of an error
	}
	k.trailing.Unlock()
	if !isChanged {
		return nil
	}
	return k.storeTrail(write, statefile.Remove)
}

// storeTrail writes the present trail to its file, or removes the file if there is no trail.
func (k *Disks) storeTrail(write noteWriter, remove func(path string) error) error {
	k.storing.Lock()
	defer k.storing.Unlock()
	if t := k.trail.Load(); t != nil {
		return write(k.trailPath(), trailKind, *t)
	}
	return remove(k.trailPath())
}

// removeTrail removes the trail and returns it, or nil if there was none. If the file cannot be
// removed, the lease in it still runs out.
func (k *Disks) removeTrail() *trail { return k.removeTrailBy(statefile.Remove) }

// removeTrailBy is removeTrail with the function that removes the file. It also waits for a removal
// that another caller has begun, because each caller is about to let the images be written.
func (k *Disks) removeTrailBy(remove func(path string) error) *trail {
	k.trailing.Lock()
	t := k.trail.Swap(nil)
	if t != nil {
		done := make(chan struct{})
		k.removed = done
		go func() {
			defer close(done)
			k.endTrailFile(t, func() error { return k.storeTrail(statefile.Write, remove) })
		}()
	}
	removed := k.removed
	k.trailing.Unlock()
	if removed != nil {
		<-removed
	}
	return t
}

// endTrailFile runs a step of the removal of a trail's file. If the step fails, it makes the file
// invalid: it waits for the end of the lease, and then touches the images.
func (k *Disks) endTrailFile(t *trail, step func() error) {
	if err := bounded.Limit(removalWait, step); err != nil && !errors.Is(err, fs.ErrNotExist) {
		err = errors.Join(err, k.outlastLease(t), k.touchImages())
		k.Log.Error().Err(err).Msg("cannot remove the note of when the disks were equal")
	}
}

// outlastLease waits for the end of the lease in the trail's file. The file may differ from t,
// because it lacks the changes that could not be saved.
func (k *Disks) outlastLease(t *trail) error {
	const tick = 20 * time.Millisecond // by which a ctime may lag behind the clock
	left := func(t *trail) time.Duration { return min(time.Until(time.Unix(0, t.Until))+tick, removalWait) }
	var saved trail
	if bounded.Limit(max(left(t), images.LeasePoll), func() error { return statefile.Read(k.trailPath(), trailKind, &saved) }) == nil {
		t = &saved
	}
	// If time is still left after the sleep, the wall clock has gone back.
	if time.Sleep(left(t)); left(t) > tick {
		return errors.New("the clock was set back, so the note would still hold after a power cut")
	}
	return nil
}

// touchImages gives the images a new and durable ctime. QEMU's flushes do not sync the ctime.
func (k *Disks) touchImages() error {
	return bounded.Limit(removalWait, func() (err error) {
		for _, d := range k.layout.Disks {
			if d.Kind == disk.Replicated {
				err = errors.Join(err, os.Chtimes(d.Path, time.Now(), time.Time{}), atomicfile.SyncFiles(d.Path))
			}
		}
		return err
	})
}
