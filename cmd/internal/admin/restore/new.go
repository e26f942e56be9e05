package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
	"uuid"

	"colod/cmd/internal/admin/backup"
	"colod/cmd/internal/admin/configfile"
	"colod/cmd/internal/admin/protect"
	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/site"
	"colod/coordinator/witness/registry"
	"colod/internal/hardware"
	"colod/internal/util/atomicfile"
	"colod/qmp"
)

// This file restores a backup as a new VM, on hosts that do not have that VM.

// newVM is a VM that is restored on hosts that do not have it. It shares the steps with colod
// protect that concern the two hosts.
type newVM struct {
	*Job
	hosts    *protect.Installer
	vmConfig *config.Pair
	there    *api.SiteHost // the other host's check of the entry
	isBeside bool          // the original is still there
	isClone  bool          // see clone.go
	// whyNewMACs is "" if the VM keeps the MAC addresses of the backup.
	whyNewMACs string
	cds        map[string][]byte // the CD images in the backup, by their paths in vmConfig
}

func (r *Job) restoreNew(ctx context.Context) error {
	if r.Backup.Machine == nil {
		return r.restoreBare(ctx)
	}
	n := &newVM{Job: r, hosts: &protect.Installer{Options: &r.o.Options, Reporter: r.user}, cds: r.Backup.Machine.CDROMs}
	unfit := n.describe(ctx)
	if unfit != nil && !r.o.Check { // a check is to tell of the backup in any case
		return unchanged(unfit)
	}
	if err := r.checkBackup(ctx); err != nil {
		return err
	}
	if unfit == nil {
		unfit = n.checkHosts(ctx)
	}
	if unfit != nil {
		return r.refuseChecked(unfit)
	}
	plan := fmt.Sprintf("%s is made on this host and on host %s:\n\n%s\n", r.VM, n.hosts.Other, r.Config)
	if n.hosts.NeedsRestart() {
		plan += "colod is restarted for the directory of the images: other VMs keep running, and are unprotected until they are copied again.\n"
	}
	plan += n.explainNetwork()
	if err := r.user.ConfirmPlan(ctx, plan); err != nil || r.o.Check {
		return err
	}
	if err := n.install(ctx); err != nil {
		return err
	}
	offSince := time.Now()
	err := n.hosts.AwaitVM(ctx, offSince)
	r.inheritIdentity(ctx) // after the start, which gives the namesake of a deleted VM a new one
	if err != nil {
		return fmt.Errorf("the VM is restored, but does not run yet; see colod status: %w", err)
	}
	if !n.vmConfig.AutoProtect {
		return r.finish("restored; colod protect " + r.VM + " protects it")
	}
	if err := r.user.AwaitProtection(ctx, n.hosts); err != nil {
		return fmt.Errorf("the VM is restored and runs: %w", err)
	}
	return r.finish("restored and protected")
}

// restoreBare makes a VM from a backup that has only disks, as colod protect does from any image.
func (r *Job) restoreBare(ctx context.Context) error {
	r.note("this host has no VM %s, and the backup has no description, so the VM gets default settings and a new MAC address", r.VM)
	if err := r.checkBackup(ctx); err != nil {
		return err
	}
	if r.o.Check {
		return r.user.ConfirmPlan(ctx, "")
	}
	o := r.o.Options
	o.Name, o.Format = r.VM, "qcow2"
	for _, d := range r.Backup.Disks[1:] {
		o.Disks = append(o.Disks, d.Path)
	}
	return r.user.ProtectImage(protect.NewImageSource(r.Backup.Disks[0].Path), o)
}

// describe makes the VM's entry for these hosts. What the VM sees stays as in the backup,
// except for its generation ID.
func (n *newVM) describe(ctx context.Context) (err error) {
	if n.vmConfig, err = config.CheckPair("the description in the backup", []byte(n.Backup.Machine.Config)); err != nil {
		return err
	}
	cfg, err := site.LoadConfig(n.o.Config)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(cfg.Pairs, func(p config.Pair) bool { return p.Name == n.VM }) {
		return fmt.Errorf("%s has the VM, but colod does not know it yet: colod reload starts its VM", n.o.Config)
	}
	self, other, err := n.hosts.FindHosts(ctx)
	if err != nil {
		return err
	}
	for _, known := range n.hosts.VMs {
		if err := refuseLiving(known, n.VM, self.Name); err != nil {
			return err
		}
	}
	p := n.vmConfig
	p.Name, p.Nodes, p.Description = n.VM, nil, n.Backup.Machine.Description
	renewGenerationID(p)
	if n.isClone {
		p.VM.Args = renewUUID(p.VM.Args)
	}
	for _, host := range []*api.ClusterNode{self, other} {
		p.Nodes = append(p.Nodes, config.PairNode{Name: host.Name, Address: host.Address, Paths: host.Node.Paths})
	}
	if n.o.To, err = filepath.Abs(n.o.To); err != nil {
		return err
	}
	if err := n.placeCards(cfg); err != nil {
		return err
	}
	n.hosts.Name = p.Name
	n.there, err = n.hosts.Describe(ctx, func(files string) ([]string, error) {
		err := n.placeImages(files)
		if err == nil && n.Config == "" {
			if err = n.guardEntry(cfg); err == nil {
				err = n.findFiles()
			}
		}
		kept := n.placeCDs(files)
		n.Config = config.FormatEntry(p)
		n.hosts.Entry = n.Config
		return kept, err
	})
	return err
}

// renewGenerationID replaces a fixed generation ID, so that the VM learns that it was set back.
func renewGenerationID(p *config.Pair) {
	if id, _ := hardware.FindGenerationID(p.VM.Args); id != "" {
		p.VM.Args = hardware.WithGenerationID(p.VM.Args, uuid.NewV4().String())
	}
}

// guardEntry holds the description to the rules for all that a host gets from elsewhere. Whoever
// can write to the backups must not choose a program or a file of the hosts, so --force does not
// skip it.
func (n *newVM) guardEntry(cfg *config.Config) error {
	p := n.vmConfig
	if own := cfg.OwnQEMU(); p.VM.QEMU != own {
		n.note("the VM runs with %s, not with %s", own, p.VM.QEMU)
	}
	for _, name := range slices.Sorted(maps.Keys(p.VM.Env)) {
		if _, has := cfg.OwnEnv()[name]; !has {
			n.note("vm.env had %s, whose value is in no backup: add it on both hosts if the VM needs it", name)
		}
	}
	if p.Fencing.Used() {
		n.note("the description has a fencing command, which is left out: colod writes none into a backup, so this one was edited")
	}
	cds := p.CDROMs
	p.VM.Env, p.VM.Adopt, p.CDROMs = nil, false, nil
	fencing := p.Fencing
	fencing.Command, fencing.Required = nil, false
	if err := cfg.MakeOwn(p); err != nil && n.isClone {
		return fmt.Errorf("this host does not accept the settings for a new VM: %w", err)
	} else if err != nil {
		return fmt.Errorf("this host does not accept the description in the backup: %w", err)
	}
	p.Fencing = fencing // without a command, each host's general one applies
	n.checkCDPlace(cfg)
	for _, path := range cds {
		with := *p
		with.CDROMs = []string{path}
		// A CD in the backup gets a path that colod chooses.
		if err := cfg.MakeOwn(&with); err != nil && len(n.cds[path]) == 0 {
			n.note("the VM gets no CD %s: %v", path, err)
			continue
		}
		p.CDROMs = append(p.CDROMs, path)
	}
	return nil
}

// refuseLiving refuses the name of a VM that another host has. Its disks there may be newer than
// the backup, and the copy of the restored VM would replace them.
func refuseLiving(p registry.Pair, name, self string) error {
	if p.Name != name {
		return nil
	}
	if r := p.Record; r.Exists() && !r.Ended && r.Primary != self {
		return fmt.Errorf("the witness has a VM %s whose primary is host %s: run this command there, or choose another name", name, r.Primary)
	}
	for _, v := range p.Views {
		if v.Node != self && p.Record.Exists() && time.Since(v.Updated) < time.Minute {
			return fmt.Errorf("host %s has a VM %s: start the VM and run this command there, or choose another name", v.Node, name)
		}
	}
	return nil
}

// placeImages gives the disks and the UEFI variables paths that begin with name.
func (n *newVM) placeImages(name string) error {
	p, stem := n.vmConfig, filepath.Join(n.o.To, name)
	for i := range p.Disks {
		d := &p.Disks[i]
		at := slices.IndexFunc(n.Backup.Disks, func(b *backup.Disk) bool { return b.Disk == i })
		if at < 0 && d.Kind != "shared" {
			return fmt.Errorf("the backup has no disk %d, although its description has", i)
		}
		if at < 0 {
			continue
		}
		d.Path, d.Format, d.Size = stem+".qcow2", "qcow2", max(d.Size, config.Size(n.Backup.Disks[at].Size))
		if i > 0 {
			d.Path = fmt.Sprintf("%s-vd%c.qcow2", stem, 'a'+i)
		}
	}
	if last := n.Backup.Disks[len(n.Backup.Disks)-1]; last.Disk >= len(p.Disks) || n.Backup.Disks[0].Disk < 0 {
		return errors.New("the backup has other disks than its description")
	}
	if p.VM.NVRAM = ""; p.VM.UEFI() {
		p.VM.NVRAM = stem + "-vars.fd"
	}
	return nil
}

// findFiles looks for the files that are in no backup.
func (n *newVM) findFiles() error {
	p := n.vmConfig
	needed := []string{p.VM.Kernel, p.VM.Initrd}
	for i, d := range p.Disks {
		if !slices.ContainsFunc(n.Backup.Disks, func(b *backup.Disk) bool { return b.Disk == i }) {
			needed = append(needed, d.Path)
		}
	}
	p.CDROMs = slices.DeleteFunc(p.CDROMs, func(path string) bool {
		if len(n.cds[path]) > 0 {
			return false
		}
		_, err := os.Stat(path)
		if err != nil {
			n.note("the VM gets no CD %s, which is in no backup: to keep it, first copy it there", path)
		}
		return err != nil
	})
	for _, path := range needed {
		if _, err := os.Stat(path); path != "" && err != nil {
			return fmt.Errorf("the VM needs %s, which is in no backup: copy it there on both hosts", path)
		}
	}
	return nil
}

// checkHosts asks both hosts whether they can run the VM.
func (n *newVM) checkHosts(ctx context.Context) error {
	// The CD images in the backup are not written yet.
	early := *n.vmConfig
	early.CDROMs = slices.DeleteFunc(slices.Clone(early.CDROMs), func(path string) bool { return len(n.cds[path]) > 0 })
	here, err := configfile.AddVM(ctx, n.o.Config, config.FormatEntry(&early), "", true)
	if err != nil {
		return err
	}
	var need int64
	for _, d := range n.Backup.Disks {
		need += d.Bytes
	}
	problems, notes := protect.JudgeHosts(here, n.there, need)
	n.Notes = append(n.Notes, notes...)
	// Nor are the UEFI variables written yet, so the host has accepted firmware of any size.
	if size := len(n.Backup.Machine.Variables); n.vmConfig.VM.UEFI() && size > 0 {
		if _, err := qmp.FindFirmware(int64(size)); err != nil {
			problems = append(problems, err.Error())
		}
	}
	if n.isClone {
		return refuseClone(problems, min(here.Free, n.there.Free)-need)
	}
	if len(problems) > 0 && !n.o.Force {
		return fmt.Errorf("%s; --force restores the VM anyway", strings.Join(problems, "; "))
	}
	n.Notes = append(n.Notes, problems...)
	return nil
}

// install writes the VM's files, and then gives both hosts its entry. This host's entry is the last
// step: until then no VM has used anything, and all is taken back after a failure. After a power
// cut the command can be repeated.
func (n *newVM) install(ctx context.Context) (err error) {
	var parts []*os.File
	mayRun := false
	defer func() {
		for _, f := range parts {
			os.Remove(f.Name())
			f.Close()
		}
		if err == nil || mayRun {
			return
		}
		left := n.hosts.Undo(ctx)
		if err = cmp.Or(ctx.Err(), err); left != nil {
			err = errors.Join(err, left)
		} else {
			err = unchanged(err)
		}
	}()
	write := func(path string, fill func(*os.File) error) error {
		f, err := createPart(path)
		if err != nil {
			return err
		}
		parts = append(parts, f)
		return errors.Join(fill(f), f.Sync())
	}
	for _, d := range n.Backup.Disks {
		show := n.progress("copying")
		err := write(n.vmConfig.Disks[d.Disk].Path, func(f *os.File) error { return d.Unpack(ctx, f, func(done int64) { show(d, done) }) })
		if n.user.EndCopy(); err != nil {
			return err
		}
	}
	if variables := n.Backup.Machine.Variables; n.vmConfig.VM.UEFI() && len(variables) > 0 {
		if err := write(n.vmConfig.VM.NVRAM, func(f *os.File) error { _, err := f.Write(variables); return err }); err != nil {
			return err
		}
	}
	for path, data := range n.cds {
		if err := write(path, func(f *os.File) error { _, err := f.Write(data); return err }); err != nil {
			return err
		}
	}
	if len(n.there.Open) == 0 { // with --force, that host takes the VM as a spare when it can
		if err := n.hosts.GiveEntry(ctx); err != nil {
			return err
		}
	}
	for _, f := range parts {
		path := strings.TrimSuffix(f.Name(), partSuffix)
		if err := os.Link(f.Name(), path); err != nil { // unlike a rename, it replaces nothing
			return err
		}
		n.hosts.OnFailure(func(context.Context) error { return os.Remove(path) })
	}
	if err := atomicfile.SyncDir(n.o.To); err != nil {
		return err
	}
	if !n.isClone { // a restart of colod would cost the original its protection
		if err := n.hosts.PrepareService(ctx); err != nil {
			return err
		}
	}
	if err = n.hosts.AddHere(ctx); err != nil {
		if mayRun = n.hosts.TakeBack(context.WithoutCancel(ctx)) != nil; mayRun {
			return fmt.Errorf("the VM's images are restored, and colod may still start it; see colod status: %w", err)
		}
	}
	return err
}

const partSuffix = ".restoring"

// createPart makes the file that is to become path, for the owner of its directory. It takes over
// one that a killed command has left.
func createPart(path string) (*os.File, error) {
	dir, err := os.Stat(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	part := path + partSuffix
	if old, err := os.OpenFile(part, os.O_RDWR|syscall.O_NOFOLLOW, 0); err == nil {
		defer old.Close()
		if syscall.Flock(int(old.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil {
			return nil, fmt.Errorf("another restore writes %s", part)
		}
		os.Remove(part)
	}
	f, err := os.OpenFile(part, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if owner, ok := dir.Sys().(*syscall.Stat_t); ok && err == nil && os.Geteuid() == 0 {
		err = f.Chown(int(owner.Uid), int(owner.Gid)) // the service that runs the VM is not root
	}
	if err != nil {
		return nil, errors.Join(err, f.Close(), os.Remove(part))
	}
	return f, nil
}
