package roster

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"colod/coordinator/config"
	"colod/coordinator/internal/site"
	"colod/internal/sys/procstat"
)

// trySite says why this host could not run a pair, or the site's keys for "", by a description that
// is not confirmed yet. A slip is refused while the guest still runs.
func (r *Roster) trySite(draft site.Description, name string) error {
	h, own := r.site.Look()
	running, was, _ := r.resolvePair(h, own.Description, name)
	now, next, err := r.resolvePair(h, draft, name)
	if err != nil || was == nil || next == nil {
		return err
	}
	if len(listChangedKeys(running, now)) > 0 {
		if err := r.checkUndisturbed(name); err != nil {
			return err
		}
	}
	files := func(p *config.Pair) []string { return append([]string{p.VM.Kernel, p.VM.Initrd}, p.CDROMs...) }
	for _, path := range files(next) {
		if err := unix.Access(path, unix.R_OK); err != nil && path != "" && !slices.Contains(files(was), path) {
			return fmt.Errorf("%s: %w: copy the file to each host, and let the user colod read it", path, err)
		}
	}
	for _, bridge := range next.Bridges() {
		if !slices.Contains(was.Bridges(), bridge) && !h.HasBridge(bridge) {
			return fmt.Errorf("there is no bridge %s", bridge)
		}
	}
	if total, _, err := procstat.HostMemory(); err == nil && next.VM.Memory > was.VM.Memory && next.VM.Memory.Bytes() > total {
		return fmt.Errorf("vm.memory: %s is more than the host has", next.VM.Memory)
	}
	for i, d := range next.Disks {
		if i >= len(was.Disks) {
			err = checkImageDir(filepath.Dir(d.Path))
		} else if d.Size != was.Disks[i].Size {
			err = checkDeviceSize(d)
		}
		if err != nil {
			return err
		}
	}
	return r.checkOthers(next)
}

// resolvePair returns the entries with which this host would run a guest, and start it; nil if it has no part in it.
func (r *Roster) resolvePair(h *site.Host, d site.Description, name string) (now, next *config.Pair, err error) {
	v := h.Resolve(d)
	p := findPair(v.Config.Pairs, name)
	if taken, from := r.findTaken(name); p == nil && taken != nil {
		p = h.ResolveTaken(d, from, taken, v)
	}
	return p, cmp.Or(v.Next[name], p), v.Problems[name]
}

// checkImageDir accepts a directory that colod can write, or make.
func checkImageDir(dir string) error {
	err := unix.Access(dir, unix.W_OK)
	if os.IsNotExist(err) {
		err = unix.Access(filepath.Dir(dir), unix.W_OK)
	}
	if err != nil {
		return fmt.Errorf("the new image belongs in %s: %w: let colod's service write there", dir, err)
	}
	return nil
}

// checkDeviceSize refuses a size that a disk's block device does not have. colod enlarges only files.
func checkDeviceSize(d config.Disk) error {
	if st, err := os.Stat(d.Path); err != nil || st.Mode().IsRegular() || d.Format != "raw" {
		return nil
	}
	f, err := os.Open(d.Path)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err == nil && uint64(size) != d.Size.Bytes() {
		err = fmt.Errorf("%s has %s: first give it exactly %s on each host (LVM: lvextend)", d.Path, config.Size(size), d.Size)
	}
	return err
}
