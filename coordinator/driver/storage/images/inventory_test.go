package images

import "testing"

func TestIsOnShare(t *testing.T) {
	const mounts = `1 0 8:1 / / rw - ext4 /dev/sda1 rw
2 1 0:5 / /mnt/my\040nas rw shared:1 - nfs4 nas:/ rw
3 2 8:2 / /mnt/my\040nas/usb rw - xfs /dev/sdb rw
`
	for path, want := range map[string]bool{"/backup": false, "/mnt/my nas": true, "/mnt/my nas/g": true, "/mnt/my nas2": false, "/mnt/my nas/usb/g": false} {
		if isOnShare(mounts, path) != want {
			t.Errorf("%s: want %v", path, want)
		}
	}
}
