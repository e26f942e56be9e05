package backupdir

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"colod/internal/util/realpath"
)

// This file reads which file systems are mounted, and which ones /etc/fstab lists.

// mount is a line of /proc/self/mountinfo, see proc_pid_mountinfo(5).
type mount struct {
	id, parent, device string
	root               string // the directory of the file system that appears at point
	point, kind        string
}

// unescape decodes a path in mountinfo or fstab, see getmntent(3).
var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace

// readMounts returns the mounts that bring storage. It leaves out the triggers of an automounter,
// and directories that are bound onto themselves, as systemd does in the sandbox of colod.service.
func (h host) readMounts() ([]mount, error) {
	text, err := os.ReadFile(h.root + "/proc/self/mountinfo")
	var all []mount
	byID := map[string]mount{}
	for line := range strings.Lines(string(text)) {
		f := strings.Fields(line)
		if end := slices.Index(f, "-"); end > 4 && end+1 < len(f) {
			m := mount{f[0], f[1], f[2], unescape(f[3]), unescape(f[4]), f[end+1]}
			all, byID[m.id] = append(all, m), m
		}
	}
	return slices.DeleteFunc(all, func(m mount) bool {
		below := byID[m.parent]
		return m.kind == "autofs" || m.device == below.device && m.root == filepath.Join(below.root, strings.TrimPrefix(m.point, below.point))
	}), err
}

// isPrivate reports whether systemd has made the mount for one service alone, as with PrivateTmp=
// and ProtectHome=.
func (m mount) isPrivate() bool {
	return strings.Contains(m.root, "/systemd-private-") || strings.Contains(m.root, "/systemd/inaccessible")
}

// findMount returns the mount that holds path.
func findMount(mounts []mount, path string) mount {
	found := mount{point: "/"}
	for _, m := range mounts {
		if realpath.IsWithin(path, m.point) && len(m.point) >= len(found.point) {
			found = m
		}
	}
	return found
}

// readFstab returns the mount points in /etc/fstab.
func (h host) readFstab() (points []string) {
	text, _ := os.ReadFile(h.root + "/etc/fstab") // a host need not have the file
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > 1 && !strings.HasPrefix(f[0], "#") {
			points = append(points, filepath.Clean(unescape(f[1])))
		}
	}
	return points
}
