package backupdir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coreos/go-systemd/v22/unit"

	"colod/internal/test/must"
	"colod/internal/util/realpath"
)

func TestMissingShareIsRefused(t *testing.T) {
	const (
		share     = "2 1 0:50 / TOP/my\\040nas rw shared:7 - nfs4 nas:/x rw\n"
		bound     = "2 1 8:1 /srv/nas TOP/my\\040nas rw - ext4 /dev/sda1 rw\n"
		trigger   = "3 1 0:40 / TOP/my\\040nas rw - autofs systemd-1 rw\n"
		selfBound = "2 1 8:1 TOP/my\\040nas TOP/my\\040nas rw - ext4 /dev/sda1 rw\n"
		writable  = "4 2 0:50 /colod TOP/my\\040nas/colod rw - nfs4 nas:/x rw\n"
		private   = "2 1 8:1 /tmp/systemd-private-1-colod.service-x/tmp TOP rw - ext4 /dev/sda1 rw\n"
		listed    = "/dev/sda1 / ext4 defaults\nnas:/x TOP/my\\040nas/ nfs nofail 0 0\n"
	)
	for _, c := range []struct {
		name, path, fstab string
		hasUnit           bool
		earlier, now      string // the mounts
		want              string // a part of the error
	}{
		{name: "local on purpose", path: "my nas"},
		{name: "mounted, at the first backup", path: "my nas", fstab: listed, now: share},
		{name: "in fstab, at the first backup", path: "my nas", fstab: listed, want: "out of /etc/fstab"},
		{name: "a file below it", path: "my nas/colod/web1.qcow2", fstab: listed, want: "out of /etc/fstab"},
		{name: "through a link", path: "link/colod", fstab: listed, want: "out of /etc/fstab"},
		{name: "fstab names the link", path: "link", fstab: "nas:/x TOP/link nfs", want: "out of /etc/fstab"},
		{name: "fstab names the link, mounted", path: "link", fstab: "nas:/x TOP/link nfs", now: share},
		{name: "a comment in fstab", path: "my nas", fstab: "#nas:/x TOP/my\\040nas nfs"},
		{name: "another directory", path: "my nas2", fstab: listed, earlier: share},
		{name: "only the automounter", path: "my nas", fstab: listed, now: trigger, want: "is not mounted"},
		{name: "automounted", path: "my nas", fstab: listed, now: trigger + share},
		{name: "a mount unit", path: "my nas", hasUnit: true, want: "delete /etc/systemd/system/"},
		{name: "mounted by hand", path: "my nas", earlier: share, now: share},
		{name: "once mounted by hand", path: "my nas/colod", earlier: share, want: NotePrefix},
		{name: "once bound by hand", path: "my nas", earlier: bound, want: NotePrefix},
		{name: "the daemon's writable directory", path: "my nas", earlier: selfBound},
		{name: "the daemon's writable directory on the share", path: "my nas/colod", earlier: share + writable, now: share},
		{name: "the daemon's private directory", path: "my nas", earlier: private},
	} {
		t.Run(c.name, func(t *testing.T) {
			top := realpath.Resolve(t.TempDir())
			h := host{root: t.TempDir(), stateDir: t.TempDir()}
			write := func(name, text string) {
				must.OK(t, os.MkdirAll(filepath.Dir(h.root+name), 0o700))
				must.OK(t, os.WriteFile(h.root+name, []byte(strings.ReplaceAll(text, "TOP", top)), 0o600))
			}
			const system = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n"
			must.OK(t, os.Symlink("my nas", top+"/link"))
			write("/etc/fstab", c.fstab)
			if c.hasUnit {
				write("/etc/systemd/system/"+unit.UnitNamePathEscape(top+"/my nas")+".mount", "")
			}
			write("/proc/self/mountinfo", system+c.earlier)
			must.OK(t, h.noteMount(top+"/my nas/colod"))
			write("/proc/self/mountinfo", system+c.now)
			must.OK(t, h.noteMount(top+"/my nas/colod"))
			err := h.checkMounted(filepath.Join(top, c.path))
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Fatalf("got %v, want %q", err, c.want)
			}
			if c.want == NotePrefix {
				_, note, _ := strings.Cut(err.Error(), "delete ")
				must.OK(t, os.Remove(note))
				must.OK(t, h.checkMounted(filepath.Join(top, c.path)))
			}
		})
	}
}
