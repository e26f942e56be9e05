package policy

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"colod/internal/util/lazyre"
	"colod/internal/util/realpath"
)

// This file checks the paths in a VM's settings. A path must not lead to the host's private files,
// or to a file of another VM if either VM writes it. It must be in a directory for images, or look
// like the kind of file that its key names.
//
// The checks apply to values that come from another host, a backup or an import. A check (guard.go)
// is one run over such values: c.given has them, and c.own has the values that this host's
// administrator has chosen. The administrator can override a Refusal in colod.yaml, unless it is
// Final.

var (
	// imageDirs are for the files of VMs, whatever their names.
	imageDirs = []string{"/var/lib/colod-images", "/var/lib/colod/images"}
	// packageDirs have firmware and drivers, which every user may read.
	packageDirs     = []string{"/usr/share", "/usr/lib"}
	harmlessDevices = []string{"/dev/null", "/dev/zero", "/dev/random", "/dev/urandom", "/dev/hwrng"}
	// systemDirs must not receive backups, which are written with the rights of root.
	systemDirs = strings.Fields("/bin /boot /dev /etc /lib /lib64 /proc /root /sbin /sys /usr /run/systemd /var/spool /var/lib/dpkg")

	// isoDir matches where libvirt, Proxmox VE and people keep ISO images.
	isoDir = lazyre.New(`(?i)^/var/lib/libvirt/(images|boot)/|/(isos?|iso[-_]images)/`)
	// Files of these kinds may be in any directory that is not private.
	imageName  = lazyre.New(`(?i)\.(qcow2?|raw|img)$`)
	kernelName = lazyre.New(`^(vmlinu[xz]|bzImage|initrd|initramfs)[^/]*$`)
)

// host is what a host's colod.yaml says about files. The links in its directories are resolved.
type host struct {
	images         []string // directories of VMs' files
	stateImages    string   // state_dir/images, which is allowed although state_dir is private
	private        []string
	acceptedValues []string
}

func newHost(file Values) *host {
	resolve := func(paths ...string) (all []string) {
		for _, path := range paths {
			if filepath.IsAbs(path) {
				all = append(all, realpath.Resolve(path))
			}
		}
		return all
	}
	h := &host{acceptedValues: splitList(file["accept.values"])}
	h.private = resolve("/etc", "/proc", "/sys", file["run_dir"], file["state_dir"], file["tls.key"])
	h.images = resolve(slices.Concat(imageDirs, splitList(file["accept.files"]))...)
	if state := file["state_dir"]; state != "" {
		h.stateImages = realpath.Resolve(filepath.Join(state, "images"))
		h.images = append(h.images, h.stateImages)
	}
	return h
}

func isWithinAny(path string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return realpath.IsWithin(path, dir) })
}

func (h *host) isPrivate(real string) bool {
	return isWithinAny(real, h.private) && !realpath.IsWithin(real, h.stateImages)
}

// checkFile allows a file in the directories of images, and a file elsewhere if isOfKind accepts
// it. Both checks use the path with its links resolved. written says that QEMU writes the file.
func (c *check) checkFile(path string, written bool, isOfKind func(real string) bool) *Refusal {
	// QEMU cuts some values at a colon, and takes the text before a colon for a protocol.
	if !filepath.IsAbs(path) || strings.Contains(path, ":/") {
		return &Refusal{Why: "has a file without a plain absolute path"}
	}
	real := realpath.Resolve(path)
	if c.isPrivate(real) {
		return &Refusal{File: path, Why: "is not for VMs on this host: move the file to " + imageDirs[0], Final: true}
	}
	if owner := c.findOwner(real, written); owner != "" {
		return &Refusal{File: path, Why: "belongs to VM " + owner + " on this host: give the file another path", Final: true}
	}
	if isWithinAny(real, c.images) || isOfKind(real) {
		return nil
	}
	return &Refusal{File: path, Why: "leads to a file outside " + imageDirs[0]}
}

// checkRead allows a file that QEMU only reads. isOfKind may be nil.
func (c *check) checkRead(path string, isOfKind func(real string) bool) *Refusal {
	return c.checkFile(path, false, func(real string) bool {
		return isWithinAny(real, packageDirs) || slices.Contains(harmlessDevices, real) || isOfKind != nil && isOfKind(real)
	})
}

func (c *check) checkKernel(_, path string) *Refusal {
	return c.checkRead(path, func(real string) bool { return kernelName().MatchString(filepath.Base(real)) })
}

// checkCD allows what checkRead allows. It also allows an ISO image in a usual directory of such
// images, or beside a CD or disk that the host's VMs have.
func (c *check) checkCD(_, path string) *Refusal {
	return c.checkRead(path, func(real string) bool {
		if !strings.EqualFold(filepath.Ext(real), ".iso") {
			return false
		}
		known := slices.Collect(maps.Keys(listFiles(c.own)))
		for _, other := range c.otherVMs() {
			for _, cd := range splitList(other["cdroms"]) {
				known = append(known, realpath.Resolve(cd))
			}
		}
		return isoDir().MatchString(real) || slices.ContainsFunc(known, func(file string) bool { return filepath.Dir(file) == filepath.Dir(real) })
	})
}

// checkDisk checks the path of a disk. Unless the disk is shared, it allows an image or a block
// device outside the directories of images too, because its content is replaced and never read. The
// caller makes sure that the image or device is empty.
func (c *check) checkDisk(key, path string) *Refusal {
	if isShared(c.given, key) {
		return c.checkRead(path, nil)
	}
	return c.checkFile(path, true, func(real string) bool {
		if st, err := os.Stat(real); err == nil && !st.Mode().IsRegular() {
			return st.Mode().Type() == fs.ModeDevice
		} else if err != nil && realpath.IsWithin(real, "/dev") {
			return true // a volume that is not active yet
		}
		return imageName().MatchString(real)
	})
}

func isShared(v Values, pathKey string) bool {
	return v[strings.TrimSuffix(pathKey, "path")+"kind"] == "shared"
}

func (c *check) checkVariables(_, path string) *Refusal {
	return c.checkFile(path, true, func(real string) bool { return filepath.Ext(real) == ".fd" })
}

func (c *check) checkSocketPath(path string) *Refusal {
	if ending := filepath.Ext(realpath.Resolve(path)); ending != ".sock" && ending != ".socket" {
		return &Refusal{Why: "has a socket whose name does not end in .sock"}
	}
	return c.checkFile(path, true, func(string) bool { return false })
}

// checkBackupDir accepts a directory by its name alone, without following links. The daemon checks
// all settings at each start, and must not wait for a NAS that hangs. Code that writes to the
// directory must call [CheckBackupLinks].
func checkBackupDir(_ *check, _, dir string) *Refusal {
	if refuseSystemDir(dir, filepath.Clean(dir)) == nil {
		return nil
	}
	// A link may lead out of the system's directories.
	return refuseSystemDir(dir, realpath.Resolve(dir))
}

// CheckBackupLinks refuses a backup.to from the site's settings whose links lead into the system's
// directories.
func CheckBackupLinks(dir string) error {
	if r := refuseSystemDir(dir, realpath.Resolve(dir)); r != nil {
		return fmt.Errorf("%s %s", dir, r.Why)
	}
	return nil
}

func refuseSystemDir(dir, real string) *Refusal {
	if filepath.IsAbs(dir) && (real == "/" || isWithinAny(real, systemDirs)) {
		return &Refusal{File: dir, Why: "belongs to the system; use a directory such as /mnt/nas/colod", Final: true}
	}
	return nil
}

// findOwner returns the name of another VM that uses this file, if either VM writes it. A directory
// stands for all files in it. A disk includes the files that colod names after it, such as its
// snapshots.
func (c *check) findOwner(real string, written bool) string {
	for _, other := range c.otherVMs() {
		for theirs, theyWrite := range listFiles(other) {
			isTheirs := realpath.IsWithin(theirs, real) || strings.HasPrefix(real, theirs+".") && !written
			overwritesTheirs := theirs == real && written
			if overwritesTheirs || theyWrite && (isTheirs || realpath.IsWithin(real, theirs+".snapshots")) {
				return other["name"]
			}
		}
	}
	return ""
}

// ListFiles returns the absolute paths in a VM's entry, without resolving links. The value says
// whether the VM writes the file.
func ListFiles(entry Entry) map[string]bool {
	v := entry.ListValues()
	all := map[string]bool{}
	read := slices.Concat([]string{v["vm.kernel"], v["vm.initrd"], v["vm.agent"]}, splitList(v["cdroms"]), splitList(v["vm.reach"]))
	for _, arg := range append(splitList(v["vm.args"]), v["vm.machine"]) {
		read = append(append(read, arg), listPaths(arg)...)
		for _, p := range parseProperties(arg, "file") { // finds paths with spaces and commas
			read = append(read, p.value)
		}
	}
	for _, path := range read {
		all[path] = false
	}
	for key, path := range v {
		if name := normalizeKey(key); name == "disks.path" || name == "vm.nvram" {
			all[path] = all[path] || name == "vm.nvram" || !isShared(v, key)
		}
	}
	maps.DeleteFunc(all, func(path string, _ bool) bool { return !filepath.IsAbs(path) })
	return all
}

// listFiles is ListFiles with links resolved.
func listFiles(v Values) map[string]bool {
	all := map[string]bool{}
	for path, written := range ListFiles(v) {
		real := realpath.Resolve(path)
		all[real] = all[real] || written
	}
	return all
}

// listPaths returns the words of an argument that may be absolute paths, in any of QEMU's syntaxes.
func listPaths(arg string) []string {
	words := strings.FieldsFunc(arg, func(r rune) bool { return strings.ContainsRune(",=:;?&\"'{}[] \t\n", r) })
	return slices.DeleteFunc(words, func(word string) bool { return !filepath.IsAbs(word) })
}

// CheckSource checks a file that an import would copy to a VM because a foreign description names
// it. The file must be an image by its name, a block device, or a whole number of sectors long.
// file is the host's colod.yaml.
func CheckSource(file Entry, path string) error {
	h, real := newHost(file.ListValues()), realpath.Resolve(path)
	st, err := os.Stat(real)
	switch {
	// Some hosts keep UEFI variables in /etc, so images are allowed there.
	case h.isPrivate(real) && !(realpath.IsWithin(real, "/etc") && sourceName().MatchString(real)):
		return &Refusal{Key: "image", Value: path, Why: "is a file of this host, and not for VMs", Final: true}
	case err != nil, isWithinAny(real, h.images), sourceName().MatchString(real), st.Mode().Type() == fs.ModeDevice:
		return nil // a missing file is reported when it is read
	case !st.Mode().IsRegular() || st.Size()%512 != 0:
		return &Refusal{Key: "image", Value: path, Why: "is no image by its name or its size: name it yourself with --disk or --cdrom", Final: true}
	}
	return nil
}

var sourceName = lazyre.New(`(?i)\.(qcow2?|qed|raw|img|iso|fd|vmdk|vdi|vhdx?|ova|vma)$`)
