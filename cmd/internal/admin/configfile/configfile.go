// Package configfile adds VMs to colod.yaml and removes them, and checks them against this host.
package configfile

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"colod/cmd/internal/admin/doctor"
	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/preflight"
	"colod/coordinator/site"
	"colod/internal/hardware"
	"colod/internal/util/atomicfile"
)

// Change is the result of a change of the file. colod config add and remove print it with --json.
type Change struct {
	File     string           `json:"file"`
	Host     string           `json:"node"`
	VM       string           `json:"pair"`
	Changed  bool             `json:"changed"`
	Backup   string           `json:"backup,omitempty"`
	Findings []doctor.Finding `json:"findings,omitempty"` // of this host, with --check
	Free     int64            `json:"free,omitempty"`     // bytes for images, with --check
}

// RunDoctor checks this host. Tests replace it.
var RunDoctor = doctor.Run

// AddVM appends entry to the VMs in a configuration file. With check it changes nothing, and
// reports whether this host can run the VM. If the file has a VM named replace, that VM is removed
// first; it must have the same hosts.
func AddVM(ctx context.Context, file, entry, replace string, check bool) (*Change, error) {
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
	left := site.ListRemoved(was)
	for _, name := range left { // the new VM may have their names, taps and paths
		if old, err = config.RemovePair(file, old, name); err != nil {
			return nil, err
		}
	}
	was.Pairs = slices.DeleteFunc(was.Pairs, func(p config.Pair) bool { return slices.Contains(left, p.Name) })
	gone := slices.IndexFunc(was.Pairs, func(p config.Pair) bool { return p.Name == replace })
	var replaced config.Pair
	if gone >= 0 {
		replaced = was.Pairs[gone]
		was.Pairs = slices.Delete(was.Pairs, gone, gone+1)
		if old, err = config.RemovePair(file, old, replace); err != nil {
			return nil, err
		}
	}
	text, err := config.AddPair(file, old, entry)
	if err != nil {
		return nil, blameEntry(err, was.Pairs)
	}
	cfg, err := config.CheckText(file, text, newHostChecks())
	if err != nil {
		return nil, blameEntry(err, was.Pairs)
	}
	p := cfg.Pairs[len(cfg.Pairs)-1]
	if gone >= 0 && !slices.EqualFunc(replaced.Nodes, p.Nodes, func(a, b config.PairNode) bool { return a.Name == b.Name }) {
		return nil, fmt.Errorf("%s describes a VM %s on other hosts", file, replace)
	}
	if err := checkGiven(was, &p); err != nil {
		return nil, err
	}
	problems := preflight.NewHost(cfg.StateDir).Check(ctx, nil, &p)
	if at := slices.IndexFunc(problems, func(p preflight.Problem) bool { return p.ByQEMU }); at >= 0 {
		return nil, config.Problems{{File: "the entry", Key: problems[at].Key, What: problems[at].What, Cure: problems[at].Cure}}
	}
	change := &Change{File: file, Host: was.Node, VM: p.Name}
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

// checkGiven refuses a new VM with the tap or the MAC address of a VM that this host has from the
// site's settings. The VMs in the file itself were already compared with the new one.
func checkGiven(file *config.Config, p *config.Pair) error {
	running, err := site.LayOver(file)
	if err != nil {
		return nil // the daemon checks it when it has its settings again
	}
	for _, other := range running.Pairs {
		for _, card := range other.Cards() {
			clashes := func(c config.Network) bool {
				return c.Tap == card.Tap || hardware.ScopeMAC(c.Bridge, c.HardwareAddr()) == hardware.ScopeMAC(card.Bridge, card.HardwareAddr())
			}
			if other.Name != p.Name && slices.ContainsFunc(p.Cards(), clashes) {
				return fmt.Errorf("VM %s has the tap %s and the MAC address %s on this host: give the new VM others", other.Name, card.Tap, card.MAC)
			}
		}
	}
	return nil
}

// blameEntry rewords the problems of the new entry, which follows the entries of the VMs in others.
// It drops their line numbers, because these refer to a text that is in no file.
func blameEntry(err error, others []config.Pair) error {
	var problems config.Problems
	if !errors.As(err, &problems) {
		return err
	}
	own := fmt.Sprintf("pairs[%d].", len(others))
	for i := range problems {
		p := &problems[i]
		if key, isOwn := strings.CutPrefix(p.Key+".", own); isOwn {
			p.File, p.Line, p.Column, p.Key = "the entry", 0, 0, strings.TrimSuffix(key, ".")
			p.What, _, _ = strings.Cut(strings.ReplaceAll(p.What, own, ""), ", first in line ")
			for n, other := range others {
				p.What = strings.ReplaceAll(p.What, fmt.Sprintf("pairs[%d].", n), "VM "+other.Name+"'s ")
			}
		}
	}
	return problems
}

// liftRemoval tells the daemon that the file's entry of a removed VM is a new VM. An entry
// that is unchanged, as after a restore, would not show that.
func liftRemoval(ctx context.Context, file *config.Config, name string) error {
	_, err := api.NewClient(file.API.Socket).ChangeSite(ctx, api.SiteChange{Pair: name, Keep: true})
	if err != nil {
		return fmt.Errorf("%s has the entry, but colod treats it as the removed VM %s: %w; run this command again", file.File, name, err)
	}
	return nil
}

// SaveSettings writes the site's settings into a configuration file, and returns the names of what
// it has saved.
func SaveSettings(file string) (change *Change, saved []string, err error) {
	unlock, err := atomicfile.Lock(file)
	if err != nil {
		return nil, nil, fmt.Errorf("read configuration: %w", err)
	}
	defer unlock()
	text, saved, unsaved := site.FormatFile(file)
	if change = (&Change{File: file, Changed: len(saved) > 0}); change.Changed {
		change.Backup, err = replaceFile(file, text)
	}
	return change, saved, errors.Join(err, unsaved)
}

// RemoveVM removes the named VM from a configuration file.
func RemoveVM(file, name string) (*Change, error) {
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
	change := &Change{File: file, VM: name, Changed: true}
	change.Backup, err = replaceFile(file, text)
	if cfg, err := config.LoadToExtend(file); err == nil {
		change.Host = cfg.Node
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
