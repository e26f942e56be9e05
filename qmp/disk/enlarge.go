package disk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

// A disk is enlarged while the VM runs. Its device is on a quorum, the block node that sends each
// write to both hosts' images. QEMU resizes no image below a quorum, and removes no quorum that a
// device is on. So the VM is paused for a moment, and its device is moved: to a placeholder, to the
// bare image, where QEMU enlarges it and notifies the VM, and by way of the placeholder to a new
// quorum.
//
// The placeholder is made before the pause and removed after it. It marks the pause as colod's, so
// that [Layout.Settle] can end it if colod was killed. It fails every request: a VM that ran on it
// would be stopped by QEMU at the first request, and lose nothing.

// Grown is a disk that was enlarged.
type Grown struct {
	Disk     int
	From, To int64 // bytes
}

// Time limits of the work while the VM is paused. The end of the pause has a limit of its own,
// because it must not fail when the rest has used up its time.
const (
	growTimeout   = 5 * time.Second
	settleTimeout = 10 * time.Second
)

// ErrPaused: the VM is paused because its disks could not be given back to it. [Layout.Settle] must
// be called until it succeeds.
var ErrPaused = errors.New("the VM is paused in the middle of an enlargement of its disks")

// Look reads how large the disks of the running VM are.
func (l *Layout) Look(ctx context.Context, q QMP) error {
	ns, err := nodes(ctx, q)
	if err != nil {
		return fmt.Errorf("read the sizes of the disks: %w", err)
	}
	l.see(ns)
	return nil
}

func (l *Layout) see(ns map[string]blockNode) {
	for i := range l.Disks {
		l.Saw(i, ns[nodeDisk(i)].Image.Size)
	}
}

// Saw notes how large a disk of the running VM is, in bytes.
func (l *Layout) Saw(disk int, size int64) { l.now[disk].Store(size) }

// Sizes are the sizes of the running VM's disks, in bytes. For a shared disk it is the size that
// its image has to have.
func (l *Layout) Sizes() []int64 {
	all := l.Configured()
	for _, i := range l.replicated() {
		all[i] = l.size(i)
	}
	return all
}

// Configured are the sizes of all disks as the layout has them.
func (l *Layout) Configured() []int64 {
	all := make([]int64, len(l.Disks))
	for i := range all {
		all[i] = l.Disks[i].Size
	}
	return all
}

// Enlarge gives the replicated disks of an unprotected VM new sizes, at most those of the layout.
// If a disk is too small, Enlarge removes a running snapshot, and calls pausing right before it
// pauses the VM. A disk that cannot get its size is an error; the other disks are enlarged.
func (l *Layout) Enlarge(ctx context.Context, q QMP, sizes []int64, pausing func()) ([]Grown, error) {
	if err := l.Settle(ctx, q); err != nil {
		return nil, err
	}
	ns, err := nodes(ctx, q)
	if err != nil {
		return nil, fmt.Errorf("read the sizes of the disks: %w", err)
	}
	l.see(ns)
	var all []Grown
	var errs []error
	for _, i := range l.replicated() {
		g := Grown{Disk: i, From: l.size(i), To: l.Disks[i].Size}
		if i < len(sizes) {
			g.To = min(g.To, sizes[i])
		}
		if g.From == g.To {
			continue
		}
		if err := l.mayGrow(g); err != nil {
			errs = append(errs, fmt.Errorf("disk %d: %w", i, err))
			continue
		}
		all = append(all, g)
	}
	if len(all) > 0 {
		if all, err = l.grow(ctx, q, all, pausing); err != nil {
			errs = append(errs, err)
		}
	}
	return all, errors.Join(errs...)
}

// mayGrow says what keeps a disk from being enlarged.
func (l *Layout) mayGrow(g Grown) error {
	d := l.Disks[g.Disk]
	d.Size = g.To
	if g.From > g.To {
		return fmt.Errorf("it has %d bytes in the running VM, the configuration says %d: set its size to %d on all hosts; a disk cannot be made smaller", g.From, g.To, g.From)
	}
	st, err := os.Stat(d.Path)
	if err != nil {
		return err
	}
	if st.Mode().IsRegular() {
		return d.checkLength()
	}
	if d.Format != Raw {
		return nil
	}
	f, err := os.Open(d.Path)
	if err != nil {
		return err
	}
	defer f.Close()
	if n, err := f.Seek(0, io.SeekEnd); err != nil || n != d.Size {
		return errors.Join(err, d.otherSize(n))
	}
	return nil
}

// grow enlarges disks in one pause of the VM, and returns those that it has enlarged.
func (l *Layout) grow(ctx context.Context, q QMP, all []Grown, pausing func()) (done []Grown, err error) {
	if err := l.AwaitCommit(ctx, q); err != nil {
		return nil, err
	}
	var st struct{ Status string }
	if err := q.Run(ctx, "query-status", nil, &st); err != nil {
		return nil, fmt.Errorf("enlarge disks: %w", err)
	}
	if st.Status != running {
		return nil, fmt.Errorf("enlarge disks: the VM does not run, it is %s", st.Status)
	}
	if err := l.DropSnapshot(ctx, q); err != nil {
		return nil, err
	}
	defer func() {
		sctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
		defer cancel()
		if serr := l.Settle(sctx, q); serr != nil {
			err = errors.Join(err, ErrPaused, serr)
		}
		for _, g := range done {
			l.Saw(g.Disk, g.To)
		}
	}()
	for _, g := range all {
		if err := q.Run(ctx, "blockdev-add", held(g.Disk, g.To), nil); err != nil {
			return nil, fmt.Errorf("enlarge disk %d: %w", g.Disk, err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, growTimeout)
	defer cancel()
	pausing()
	if err := q.Run(ctx, "stop", nil, nil); err != nil {
		return nil, fmt.Errorf("pause the VM to enlarge its disks: %w", err)
	}
	var errs []error
	for _, g := range all {
		if err := l.growOne(ctx, q, g); err != nil {
			errs = append(errs, fmt.Errorf("enlarge disk %d to %d bytes: %w", g.Disk, g.To, err))
			continue
		}
		done = append(done, g)
	}
	return done, errors.Join(errs...)
}

// growOne leaves the VM's device on the bare image.
func (l *Layout) growOne(ctx context.Context, q QMP, g Grown) error {
	if err := l.bare(ctx, q, g.Disk); err != nil {
		return err
	}
	if err := setDrive(ctx, q, g.Disk, nodeBase(g.Disk)); err != nil {
		return err
	}
	return q.Run(ctx, "block_resize", obj{"node-name": nodeBase(g.Disk), "size": g.To}, nil)
}

// bare puts the VM's device on the placeholder, and removes the block nodes above the image.
func (l *Layout) bare(ctx context.Context, q QMP, i int) error {
	if err := setDrive(ctx, q, i, nodeHeld(i)); err != nil {
		return err
	}
	for _, n := range []string{nodeDisk(i), nodeTop(i)} { // only a former secondary has the second
		if err := deleteNode(ctx, q, n); err != nil {
			return err
		}
	}
	return nil
}

// Settle puts the VM back on its disks and lets it run, if an enlargement or [Layout.Recommit] was
// interrupted. Whether the images have their new sizes makes no difference.
func (l *Layout) Settle(ctx context.Context, q QMP) error {
	ns, err := nodes(ctx, q)
	if err != nil {
		return fmt.Errorf("look at disks: %w", err)
	}
	fail := func(err error) error { return fmt.Errorf("give the VM its disks back: %w", err) }
	var marked []int
	for _, i := range l.replicated() {
		if _, there := ns[nodeHeld(i)]; !there {
			continue
		}
		marked = append(marked, i)
		if _, there := ns[nodeDisk(i)]; !there {
			if err := l.restoreQuorum(ctx, q, i); err != nil {
				return fail(err)
			}
		}
		if err := setDrive(ctx, q, i, nodeDisk(i)); err != nil {
			return fail(err)
		}
	}
	if len(marked) == 0 {
		return nil
	}
	var st struct{ Status string }
	err = q.Run(ctx, "query-status", nil, &st)
	if err == nil && st.Status == paused {
		err = q.Run(ctx, "cont", nil, nil)
	}
	if err != nil {
		return fail(err)
	}
	for _, i := range marked {
		if err := deleteNode(ctx, q, nodeHeld(i)); err != nil {
			return fail(err)
		}
	}
	return nil
}

// Run states of QEMU.
const (
	running = "running"
	paused  = "paused"
)

// held is the placeholder for a disk.
func held(i int, size int64) obj {
	return obj{
		"driver": "blkdebug", "node-name": nodeHeld(i), "image": obj{"driver": "null-co", "size": size},
		"inject-error": []obj{{"event": "none", "errno": 5, "once": false, "immediately": false}},
	}
}

// setDrive moves the VM's device to a block node. QEMU dies if the device is on that block node
// already.
func setDrive(ctx context.Context, q QMP, i int, node string) error {
	var now string
	if err := q.Run(ctx, "qom-get", obj{"path": devicePath(i), "property": "drive"}, &now); err != nil || now == node {
		return err
	}
	return q.Run(ctx, "qom-set", obj{"path": devicePath(i), "property": "drive", "value": node}, nil)
}
