// Package backup writes a running VM into image files, and reads them for a restore. It uses
// qemu-img, as the user who asks for it.
package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"colod/cmd/internal/admin/vmimport"
	"colod/coordinator/api"
	"colod/coordinator/host/backupdir"
	"colod/internal/sys/netconn"
	"colod/internal/util/atomicfile"
)

// This file takes one backup. The daemon exports a snapshot of the VM's disks over NBD, and
// qemu-img copies each disk into a qcow2 image. Each image gets a mark that names its disk and VM
// (mark.go), and a manifest with its checksum and the VM's description (manifest.go). A series is a
// directory with the regular backups of a VM, and a member is one of these backups (series.go).

// Options of a backup.
type Options struct {
	VM       string
	To       string // file or directory
	Base     string // the same of an earlier backup, of which only what differs is written; "": a whole backup
	Replace  bool   // files that are there already, when the new ones are complete
	Compress bool
	Rate     int64 // bytes per second; 0: as fast as possible
	NoCheck  bool  // do not compare the files with the VM's disks
	NoFreeze bool
	// Keep, if not 0, adds the backup to a series in the directory To, of which so many are kept.
	Keep int
	// StateDir is this host's state_dir, which lists the files that VMs need. Keep and Replace
	// leave them alone. "" is the usual directory. colod's notes of the mounts that have held
	// backups are read only if StateDir is set.
	StateDir string
	// ConfigErr says why StateDir is not known. No file is then deleted or replaced.
	ConfigErr error
	// Progress, if set, is told from time to time.
	Progress func(path string, p api.BackupProgress)

	dir, made bool // To is a directory; it was made for this backup
	parts     map[string]fs.FileInfo
	id        string
	order     time.Time // see manifest
	machine   *api.BackupMachine
	owner     Owner
	deleted   []string // before the backup
	// skipUnchanged makes no backup of a stopped VM whose disks the series has. Copies of one state
	// would push out all earlier states.
	skipUnchanged bool
}

// Result is a backup that is complete.
type Result struct {
	VM       string    `json:"pair"`
	Host     string    `json:"node"`           // the host that ran the VM
	Time     time.Time `json:"time"`           // that the disks are of
	Frozen   bool      `json:"frozen"`         // the VM's file systems were frozen at that time
	Note     string    `json:"note,omitempty"` // why not
	Compared bool      `json:"compared"`       // the files were compared with the VM's disks, byte for byte
	Read     int64     `json:"read"`           // bytes, from the VM's disks
	Files    []File    `json:"files"`

	ID        string   `json:"id"`
	Described bool     `json:"described"`          // always true: it has the VM's description
	Deleted   []string `json:"deleted,omitempty"`  // older backups of its series
	Warnings  []string `json:"warnings,omitempty"` // of what has failed besides the backup
	VMID      string   `json:"vm_id,omitempty"`    // of the VM; absent if its host does not know it

	unchanged bool // no backup was made, and Files names the one that has the disks
}

// File is the image of one disk of a [Result].
type File struct {
	Disk  int    `json:"disk"`
	Path  string `json:"path"`
	Size  int64  `json:"size"`           // the size that the VM sees, in bytes
	Bytes int64  `json:"bytes"`          // that the file takes
	Base  string `json:"base,omitempty"` // image that the file needs
}

// Take makes a backup. Files get their names when all of them are complete and checked; what was
// begun is removed if it cannot be finished.
func Take(ctx context.Context, c *api.Client, o Options) (*Result, error) {
	if err := backupdir.CheckMounted(o.To, o.StateDir); err != nil {
		return nil, err
	}
	if o.Keep > 0 {
		dir, err := openSeries(o.To, o.VM)
		if err != nil {
			return nil, err
		}
		noteMount(o.To, o.StateDir)
		o.To = dir + "/"
	}
	if err := o.look(); err != nil {
		return nil, err
	}
	o.id = rand.Text()
	var res *Result
	err := c.Backup(ctx, o.VM, api.BackupRequest{NoFreeze: o.NoFreeze}, func(ctx context.Context, s *api.BackupSnapshot) (err error) {
		if err := o.describe(ctx, c, s); err != nil {
			return err
		}
		if o.Keep > 0 {
			res, err = o.writeMember(ctx, c, s)
		} else {
			res, err = o.write(ctx, c, s)
		}
		return err
	})
	switch {
	case err != nil && len(o.deleted) > 0:
		return nil, fmt.Errorf("%w; %d backups beyond the %d to keep were deleted before", err, len(o.deleted), o.Keep)
	case err != nil:
		return nil, err
	case o.Keep == 0 || res.unchanged:
		return res, nil
	case o.ConfigErr != nil:
		res.Warnings = append(res.Warnings, fmt.Sprintf("no older backup was deleted, because colod cannot tell which files the VMs need: %v", o.ConfigErr))
		return res, nil
	}
	deleted, err := pruneSeries(o.To, o.owner, o.Keep, o.StateDir)
	if err != nil {
		return nil, fmt.Errorf("%s is complete, but an older backup cannot be deleted: %w", o.To, err)
	}
	res.Deleted = append(o.deleted, deleted...)
	if others := describeOthers(filepath.Dir(o.To), o.owner); others != "" {
		res.Warnings = append(res.Warnings, others)
	}
	return res, nil
}

// describe asks for what a backup holds of the VM besides its disks.
func (o *Options) describe(ctx context.Context, c *api.Client, s *api.BackupSnapshot) error {
	identity, err := fetchIdentity(ctx, c, s.Pair)
	if err == nil {
		o.machine, err = c.BackupMachine(ctx, s)
	}
	o.owner = NewOwner(identity, o.machine)
	return err
}

// writeMember adds a backup to the series in o.To, and makes o.To the backup's directory. colod
// allows one backup of a VM at a time, and this is it.
func (o *Options) writeMember(ctx context.Context, c *api.Client, s *api.BackupSnapshot) (_ *Result, err error) {
	series := o.To
	sweepSeries(series, o.owner)
	if all := listOwn(series, o.owner); o.skipUnchanged && s.Stopped != "" && len(all) > 0 {
		if last := all[len(all)-1]; last.manifest.Stopped == s.Stopped {
			return &Result{unchanged: true, Files: []File{{Path: last.images[0]}}}, nil
		}
	}
	if o.deleted, err = o.pruneBefore(ctx, series); err != nil {
		return nil, fmt.Errorf("delete the backups beyond the %d to keep: %w", o.Keep, err)
	}
	o.order = nextOrder(series, s.Time)
	o.To, err = addMember(series, o.owner, time.Now())
	defer closeMember(o.To)
	if err != nil {
		return nil, err
	}
	return o.write(ctx, c, s)
}

// look checks the paths To and Base before anything is asked of the VM.
func (o *Options) look() error {
	if o.To == "-" {
		return errors.New("a backup needs a file: it cannot be written to standard output")
	}
	path, err := filepath.Abs(o.To)
	if err != nil {
		return err
	}
	o.dir = strings.HasSuffix(o.To, "/")
	o.To = path
	if o.Base != "" {
		if o.Base, err = filepath.Abs(o.Base); err != nil {
			return err
		}
		if _, err := os.Stat(o.Base); err != nil {
			return fmt.Errorf("the base: %w", err)
		}
	}
	st, err := os.Stat(path)
	switch {
	case err == nil && st.IsDir():
		o.dir = true
		return nil
	case err == nil && !st.Mode().IsRegular():
		return fmt.Errorf("%s is no file", path)
	case err == nil && !o.Replace:
		return fmt.Errorf("%s exists: choose another name, or replace it with --replace", path)
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	}
	// A link stays one: it may lead to the only disk with room.
	if link, lerr := os.Readlink(path); lerr == nil {
		if err != nil {
			return fmt.Errorf("%s is a link to %s, which does not exist", path, link)
		}
		if path, err = filepath.EvalSymlinks(path); err != nil {
			return err
		}
		o.To = path
	}
	switch st, err = os.Stat(filepath.Dir(path)); {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("the directory %s does not exist: make it first", filepath.Dir(path))
	case err == nil && !st.IsDir():
		return fmt.Errorf("%s is no directory", filepath.Dir(path))
	}
	return err
}

// files are where the disks go: one disk into the file that was named, others into a directory.
func (o *Options) files(s *api.BackupSnapshot) ([]string, error) {
	if !o.dir && len(s.Disks) == 1 {
		return []string{o.To}, nil
	}
	switch err := os.Mkdir(o.To, 0o700); {
	case err == nil:
		o.made = true
	case !errors.Is(err, fs.ErrExist):
		return nil, err
	case !o.dir:
		return nil, fmt.Errorf("the VM has %d disks, and %s is a file: name a directory", len(s.Disks), o.To)
	}
	var all []string
	for _, d := range s.Disks {
		path := filepath.Join(o.To, imageName(s, d))
		switch st, err := os.Lstat(path); {
		case err == nil && !st.Mode().IsRegular():
			return nil, fmt.Errorf("%s is no file", path)
		case err == nil && !o.Replace:
			return nil, fmt.Errorf("%s exists: choose another directory, or replace it with --replace", path)
		}
		all = append(all, path)
	}
	return all, nil
}

// imageName is that of a disk in a directory.
func imageName(s *api.BackupSnapshot, d api.BackupDisk) string {
	return fmt.Sprintf("%s-disk%d.qcow2", s.Pair, d.Disk)
}

func (o *Options) write(ctx context.Context, c *api.Client, s *api.BackupSnapshot) (_ *Result, err error) {
	paths, err := o.files(s)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err == nil {
			return
		}
		for _, p := range paths {
			if o.own(p) == nil {
				os.Remove(part(p))
			}
		}
		if o.made {
			os.Remove(o.To)
		}
	}()
	bases, err := o.bases(ctx, s, paths)
	if err != nil {
		return nil, err
	}
	p := &pace{rate: o.Rate}
	sock, stop, err := serve(ctx, c, s, p)
	if err != nil {
		return nil, err
	}
	defer stop()
	source := func(d api.BackupDisk) export { return export{sock, d.Export} }
	if err := o.room(ctx, s, paths, source); err != nil {
		return nil, err
	}
	res := &Result{VM: s.Pair, Host: s.Node, Time: s.Time, Frozen: s.Frozen, Note: s.Note, Compared: !o.NoCheck, ID: o.id, Described: true,
		VMID: o.owner.Identity.String()}
	for i, d := range s.Disks {
		if err := o.writeDisk(ctx, c, s, d, source(d), paths[i], bases[i]); err != nil {
			return nil, fmt.Errorf("disk %d: %w", d.Disk, err)
		}
	}
	res.Read = p.read.Load()
	for _, p := range paths {
		// A VM may have been started from the old file during a long backup.
		if err := errors.Join(o.own(p), o.refuseNeeded(p)); err != nil {
			return nil, err
		}
	}
	for i, d := range s.Disks {
		if bases[i] != nil {
			if err := noteDependent(bases[i].Path, canonical(paths[i])); err != nil {
				res.Warnings = append(res.Warnings, fmt.Sprintf("colod may not notice that this backup needs %s when that is replaced: %v", bases[i].Path, err))
			}
		}
		if err := os.Rename(part(paths[i]), paths[i]); err != nil {
			return nil, err
		}
		f := File{Disk: d.Disk, Path: paths[i], Size: d.Size}
		if st, err := os.Stat(paths[i]); err == nil {
			if sys, ok := st.Sys().(*syscall.Stat_t); ok {
				f.Bytes = sys.Blocks * 512
			}
		}
		if bases[i] != nil {
			f.Base = bases[i].Path
		}
		res.Files = append(res.Files, f)
	}
	dirs := []string{filepath.Dir(paths[0])}
	if o.made || o.Keep > 0 { // older backups are deleted next, so the new one must not vanish with its directory
		dirs = append(dirs, filepath.Dir(o.To))
	}
	if o.Keep > 0 {
		dirs = append(dirs, filepath.Dir(filepath.Dir(o.To)))
	}
	for _, dir := range dirs {
		if err := atomicfile.SyncDir(dir); err != nil && (dir == dirs[0] || !errors.Is(err, fs.ErrPermission)) {
			return nil, err
		}
	}
	return res, nil
}

// room compares what all disks need with what is free, before anything is copied. Nobody knows
// before how much differs from a base.
func (o *Options) room(ctx context.Context, s *api.BackupSnapshot, paths []string, source func(api.BackupDisk) export) error {
	if o.Base != "" {
		return nil
	}
	dir := filepath.Dir(paths[0])
	var all, free int64
	for _, d := range s.Disks {
		need, is, err := vmimport.Room(ctx, "raw", source(d).url(), dir)
		if err != nil {
			return fmt.Errorf("read the snapshot of disk %d: %w", d.Disk, err)
		}
		all, free = all+need, is
	}
	if all > free && !o.Compress {
		unit, name := int64(1<<20), "MiB"
		if all < 100*unit {
			unit, name = 1<<10, "KiB"
		}
		cure := "choose another place, or try --compress"
		if o.Keep > 1 {
			cure = "keep fewer backups, " + cure
		}
		return fmt.Errorf("%s has %d %s free, and the backup may need %d %s: %s", dir, free/unit, name, (all+unit-1)/unit, name, cure)
	}
	return nil
}

// part is the name of a file that is not complete.
func part(path string) string { return path + ".part" }

// create makes the file that is to become path.
func (o *Options) create(path string) (*os.File, error) {
	if err := os.Remove(part(path)); err != nil && !errors.Is(err, fs.ErrNotExist) { // of a command that was killed
		return nil, err
	}
	// Nobody else reads a VM's disk.
	f, err := os.OpenFile(part(path), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	st, err := f.Stat()
	if err != nil {
		f.Close()
		return nil, err
	}
	if o.parts == nil {
		o.parts = map[string]fs.FileInfo{}
	}
	o.parts[path] = st
	return f, nil
}

// own fails if the file that is to become path is not the one that this backup has made.
func (o *Options) own(path string) error {
	if st, err := os.Lstat(part(path)); err != nil || !os.SameFile(st, o.parts[path]) {
		return fmt.Errorf("another backup to %s has begun, and this one has ended", path)
	}
	return nil
}

func (o *Options) writeDisk(ctx context.Context, c *api.Client, s *api.BackupSnapshot, d api.BackupDisk, source export, path string, base *vmimport.Image) error {
	f, err := o.create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := o.copyDisk(ctx, f, source, d.Size, base, o.teller(ctx, c, s, d, path, api.BackupCopying)); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := setMark(f, markFor(s, d)); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := o.own(path); err != nil {
		return err
	}
	if !o.NoCheck {
		if err := check(ctx, f, source.url(), path, base, o.teller(ctx, c, s, d, path, api.BackupChecking)); err != nil {
			return err
		}
	}
	m := &manifest{Format: manifestFormat, ID: o.id, VM: s.Pair, Time: s.Time, Frozen: s.Frozen, Series: o.Keep > 0, Order: o.order,
		Disk: d.Disk, Machine: o.machine, Identity: o.owner.Identity, Stopped: s.Stopped}
	for _, d := range s.Disks {
		m.Disks = append(m.Disks, d.Disk)
	}
	var bases []string
	if base != nil {
		bases = base.Files()
		if l, err := readLayer(base.Path); err == nil && l.manifest != nil {
			m.Base = l.manifest.ID
		}
	}
	tell := o.teller(ctx, c, s, d, path, api.BackupChecking)
	m.Digest, err = digestImage(ctx, f.Name(), bases, d.Size, func(done int64) { tell(float64(done) / float64(d.Size)) })
	if err == nil && base != nil {
		err = vmimport.NameBase(ctx, f, path, base)
	}
	if err == nil {
		err = writeManifest(f, m)
	}
	if err == nil {
		err = f.Sync()
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

func (o *Options) copyDisk(ctx context.Context, f *os.File, source export, size int64, base *vmimport.Image, tell func(float64)) error {
	if base != nil {
		return vmimport.Layer(ctx, f, size, base, o.Compress, func(layer *os.File) error {
			return writeIncrement(ctx, layer, source, size, base, tell)
		})
	}
	args := []string{"convert", "-p", "-f", "raw", "-O", "qcow2"}
	if o.Compress {
		args = append(args, "-c")
	}
	return vmimport.WorkOn(ctx, f, nil, tell, append(args, source.url(), vmimport.Output)...)
}

// check compares an image with the disk that it is a copy of.
func check(ctx context.Context, f *os.File, source, path string, base *vmimport.Image, tell func(float64)) error {
	var files []string
	if base != nil {
		files = base.Files()
	}
	if err := vmimport.WorkOn(ctx, f, files, nil, "check", "-q", "-f", "qcow2", vmimport.Output); err != nil {
		return fmt.Errorf("check %s: %w", path, err)
	}
	if err := vmimport.WorkOn(ctx, f, files, tell, "compare", "-p", "-f", "raw", "-F", "qcow2", source, vmimport.Output); err != nil {
		return fmt.Errorf("compare %s with the VM's disk: %w", path, err)
	}
	return nil
}

// tellEvery is the time between two reports of the progress to the daemon.
const tellEvery = time.Second

// teller returns a function that reports the progress of one phase to o.Progress and to the daemon.
func (o *Options) teller(ctx context.Context, c *api.Client, s *api.BackupSnapshot, d api.BackupDisk, path, phase string) func(float64) {
	var told time.Time
	return func(share float64) {
		p := api.BackupProgress{Disk: d.Disk, Phase: phase, Done: min(int64(share*float64(d.Size)), d.Size), Total: d.Size}
		if o.Progress != nil {
			o.Progress(path, p)
		}
		if now := time.Now(); now.Sub(told) >= tellEvery {
			told = now
			_ = c.BackupProgress(ctx, s, p) // the status is less than the backup
		}
	}
}

// export is where a disk of the snapshot is read, with NBD.
type export struct{ socket, name string }

// url is how qemu-img names the export.
func (e export) url() string { return fmt.Sprintf("nbd+unix:///%s?socket=%s", e.name, e.socket) }

// serve opens a unix socket of this user's alone at which qemu-img finds the snapshot.
func serve(ctx context.Context, c *api.Client, s *api.BackupSnapshot, p *pace) (sock string, stop func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	sock, end, err := netconn.ServePrivate("colod-backup-", func(conn net.Conn) { join(ctx, c, s, conn, p) })
	if err != nil {
		cancel()
		return "", nil, err
	}
	return sock, func() {
		cancel()
		end()
	}, nil
}

// join joins a connection of qemu-img's with colod, until either closes.
func join(ctx context.Context, c *api.Client, s *api.BackupSnapshot, conn net.Conn, p *pace) {
	up, err := c.BackupRead(ctx, s)
	if err != nil {
		return // qemu-img says that there is nothing to read, colod why
	}
	defer up.Close()
	end := sync.OnceFunc(func() { conn.Close(); up.Close() })
	defer context.AfterFunc(ctx, end)()
	var wg sync.WaitGroup
	wg.Go(func() { defer end(); _, _ = io.Copy(up, conn) })
	wg.Go(func() { defer end(); _, _ = io.Copy(conn, paced{up, p}) })
	wg.Wait()
}
