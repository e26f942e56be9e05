package vmimport

import (
	"cmp"
	"fmt"
	"path"
	"strings"

	"colod/internal/util/usertext"
)

// This file finds the file or block device of each volume of a VM of Proxmox VE, from the storages
// in /etc/pve/storage.cfg.

// storagesOf reads the storages: "TYPE: NAME", and their settings in the lines below, which are
// indented.
func storagesOf(text []byte) (map[string]options, error) {
	all := map[string]options{}
	text, err := usertext.Decode(text)
	if text == nil && err != nil {
		return nil, fmt.Errorf("%s: %w", ProxmoxStorages, err)
	}
	var s options
	for line := range strings.SplitSeq(string(text), "\n") {
		plain := strings.TrimSpace(line)
		switch m := setting().FindStringSubmatch(line); {
		case plain == "" || plain[0] == '#':
		case m != nil:
			s = options{"type": m[1]}
			all[strings.TrimSpace(m[2])] = s
		case s != nil:
			name, value, _ := strings.Cut(plain, " ")
			s[name] = strings.TrimSpace(value)
		}
	}
	if _, ok := all["local"]; !ok { // as long as nobody changes it
		all["local"] = options{"type": "dir", "path": "/var/lib/vz"}
	}
	return all, nil
}

// volume is the file or block device of a volume, "STORAGE:VOLUME" or a path. name is the drive's.
func (p *proxmox) volume(id, name string) (Disk, error) {
	if p.backup != nil {
		if d := p.backup(name); d != nil {
			return *d, nil
		}
		return Disk{}, fmt.Errorf("%s is not in the backup", name)
	}
	d := Disk{Target: name, Source: id, Format: "raw"}
	storage, volume, ok := strings.Cut(id, ":")
	if strings.HasPrefix(id, "/") || !ok {
		if !strings.HasPrefix(id, "/") {
			return d, fmt.Errorf("%s: %q is neither STORAGE:VOLUME nor a path", name, id)
		}
		return d, nil
	}
	s := p.storages[storage]
	if s == nil {
		return d, fmt.Errorf("%s is on storage %s, which %s does not describe: run the command on a host of Proxmox VE", name, storage, ProxmoxStorages)
	}
	if ext := strings.TrimPrefix(path.Ext(volume), "."); ext == "qcow2" || ext == "vmdk" {
		d.Format = ext
	}
	last := path.Base(volume) // before it a linked clone has the volume that it was cloned from
	dir := s["path"]
	switch s["type"] {
	case "nfs", "cifs", "cephfs", "glusterfs":
		dir = cmp.Or(dir, "/mnt/pve/"+storage)
	case "lvm", "lvmthin":
		d.Source = "/dev/" + s["vgname"] + "/" + last
		d.Wake = "lvchange -ay -K " + s["vgname"] + "/" + last
		return d, nil
	case "zfspool":
		d.Source = "/dev/zvol/" + s["pool"] + "/" + last
		return d, nil
	case "dir", "btrfs":
	default:
		dir = ""
	}
	if dir == "" {
		return d, fmt.Errorf("%s is on storage %s (%s), which is no directory, LVM or ZFS of this host: move it to one first (qm disk move ID %[1]s local)", name, storage, s["type"])
	}
	folders := optionsOf(s["content-dirs"], "")
	if iso, ok := strings.CutPrefix(volume, "iso/"); ok {
		d.Source = path.Join(dir, cmp.Or(folders["iso"], "template/iso"), iso)
		return d, nil
	}
	parts := strings.Split(volume, "/")
	if len(parts) < 2 {
		return d, fmt.Errorf("%s: %q is no volume of a directory", name, id)
	}
	d.Source = path.Join(dir, cmp.Or(folders["images"], "images"), parts[len(parts)-2], last)
	if s["type"] == "btrfs" && d.Format == "raw" {
		d.Source = path.Join(strings.TrimSuffix(d.Source, ".raw"), "disk.raw")
	}
	return d, nil
}
