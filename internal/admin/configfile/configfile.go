// Package configfile adds pairs to colod.yaml and removes them, and checks them against this host.
package configfile

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/siteconfig"
	"colod/internal/admin/doctor"
	"colod/internal/fit"
	"colod/internal/util/atomicfile"
)

// Change is the result of a change of the file. colod config add and remove print it with --json,
// and other hosts read it over ssh.
type Change struct {
	File     string           `json:"file"`
	Node     string           `json:"node"`
	Pair     string           `json:"pair"`
	Changed  bool             `json:"changed"`
	Backup   string           `json:"backup,omitempty"`
	Findings []doctor.Finding `json:"findings,omitempty"` // of this host, with --check
	Free     int64            `json:"free,omitempty"`     // bytes for images, with --check
}

// RunDoctor checks this host. Tests replace it.
var RunDoctor = doctor.Run

// AddPair appends entry to the pairs of a configuration file. With check it changes nothing, and
// reports whether this host can run the guest. If the file has a pair named replace, that pair is
// removed first; it must have the same nodes.
func AddPair(ctx context.Context, file, entry, replace string, check bool) (*Change, error) {
	if !check {
		unlock, err := atomicfile.Lock(file)
		if err != nil {
			return nil, fmt.Errorf("read configuration: %w", err)
		}
		defer unlock()
	}
	old, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	was, err := config.LoadToExtend(file)
	if err != nil {
		return nil, err
	}
	left := siteconfig.ListRemoved(was)
	for _, name := range left { // the new guest may have their names, taps and paths
		if old, err = config.RemovePair(file, old, name); err != nil {
			return nil, err
		}
	}
	was.Pairs = slices.DeleteFunc(was.Pairs, func(p config.Pair) bool { return slices.Contains(left, p.Name) })
	gone := slices.IndexFunc(was.Pairs, func(p config.Pair) bool { return p.Name == replace })
	if gone >= 0 {
		if old, err = config.RemovePair(file, old, replace); err != nil {
			return nil, err
		}
	}
	text, err := config.AddPair(file, old, entry)
	if err != nil {
		return nil, err
	}
	cfg, err := config.CheckText(file, text, newHostChecks())
	if err != nil {
		return nil, err
	}
	p := cfg.Pairs[len(cfg.Pairs)-1]
	if gone >= 0 && !slices.EqualFunc(was.Pairs[gone].Nodes, p.Nodes, func(a, b config.PairNode) bool { return a.Name == b.Name }) {
		return nil, fmt.Errorf("%s describes a VM %s on other hosts", file, replace)
	}
	problems := fit.NewHost(cfg.StateDir).Check(ctx, nil, &p)
	if at := slices.IndexFunc(problems, func(p fit.Problem) bool { return p.ByQEMU }); at >= 0 {
		return nil, config.Problems{{File: file, Key: fmt.Sprintf("pairs[%d].%s", len(cfg.Pairs)-1, problems[at].Key), What: problems[at].What, Cure: problems[at].Cure}}
	}
	change := &Change{File: file, Node: was.Node, Pair: p.Name}
	if !check {
		change.Changed = true
		if change.Backup, err = replaceFile(file, text); err == nil && slices.Contains(left, p.Name) {
			err = liftRemoval(ctx, was, p.Name)
		}
		return change, err
	}
	cfg.Pairs = []config.Pair{p} // the others run already, and have their memory
	change.Findings = append(RunDoctor(ctx, doctor.Options{Config: cfg}), listFindings(problems)...)
	if len(p.Disks) > 0 {
		var st syscall.Statfs_t
		if err := syscall.Statfs(filepath.Dir(p.Disks[0].Path), &st); err != nil {
			return nil, fmt.Errorf("%s: %w", filepath.Dir(p.Disks[0].Path), err)
		}
		change.Free = int64(st.Bavail) * st.Bsize
	}
	return change, nil
}

// liftRemoval tells the daemon that the file's entry of a removed pair is a new guest. An entry that is
// unchanged, as after a restore, would not show that.
func liftRemoval(ctx context.Context, file *config.Config, name string) error {
	_, err := api.NewClient(file.API.Socket).ChangeSite(ctx, api.SiteChange{Pair: name, Keep: true})
	if err != nil {
		return fmt.Errorf("%s has the entry, but colod treats it as the removed VM %s: %w; run this command again", file.File, name, err)
	}
	return nil
}

// SaveSettings writes the site's settings into a configuration file, and returns whose they were.
func SaveSettings(file string) (change *Change, saved []string, err error) {
	unlock, err := atomicfile.Lock(file)
	if err != nil {
		return nil, nil, fmt.Errorf("read configuration: %w", err)
	}
	defer unlock()
	text, saved, unsaved := siteconfig.FormatFile(file)
	if change = (&Change{File: file, Changed: len(saved) > 0}); change.Changed {
		change.Backup, err = replaceFile(file, text)
	}
	return change, saved, errors.Join(err, unsaved)
}

// RemovePair removes the named pair from a configuration file.
func RemovePair(file, name string) (*Change, error) {
	unlock, err := atomicfile.Lock(file)
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	defer unlock()
	old, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	text, err := config.RemovePair(file, old, name)
	if err != nil {
		return nil, err
	}
	change := &Change{File: file, Pair: name, Changed: true}
	change.Backup, err = replaceFile(file, text)
	if cfg, err := config.LoadToExtend(file); err == nil {
		change.Node = cfg.Node
	}
	return change, err
}

// replaceFile replaces a file by one with the same owner and mode, and keeps the old one as a
// backup. The caller holds the lock of the file.
func replaceFile(file string, text []byte) (backup string, err error) {
	if file, err = filepath.EvalSymlinks(file); err != nil {
		return "", err
	}
	st, err := os.Stat(file)
	if err != nil {
		return "", err
	}
	f, err := os.CreateTemp(filepath.Dir(file), atomicfile.Leftover(file))
	if err != nil {
		return "", err
	}
	defer func() {
		if err != nil {
			os.Remove(f.Name())
		}
	}()
	owner, _ := st.Sys().(*syscall.Stat_t)
	_, err = f.Write(text)
	if err = errors.Join(err, f.Chown(int(owner.Uid), int(owner.Gid)), f.Chmod(st.Mode().Perm()), f.Sync(), f.Close()); err != nil {
		return "", err
	}
	backup = file + "~"
	if err = os.Remove(backup); err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", err
	}
	if err = os.Link(file, backup); err != nil {
		return "", err
	}
	if err = os.Rename(f.Name(), file); err != nil {
		return "", err
	}
	return backup, atomicfile.SyncDir(filepath.Dir(file))
}
