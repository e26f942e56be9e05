package policy_test

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/coordinator/config/policy"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestHungNASIsNotTouched has backup.to on a FUSE mount whose server never answers.
func TestHungNASIsNotTouched(t *testing.T) {
	need.Root(t)
	need.File(t, "/dev/fuse")
	nas := t.TempDir()
	server, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	must.OK(t, err)
	runtime.LockOSThread() // for good: the mount ends with this thread
	must.OK(t, unix.Unshare(unix.CLONE_NEWNS))
	must.OK(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	must.OK(t, unix.Mount("nas", nas, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", server)))
	defer func() { must.OK(t, unix.Unmount(nas, unix.MNT_DETACH)) }()
	rescue := time.AfterFunc(20*time.Second, func() { unix.Close(server) })
	refused := check(nil, policy.Setting, policy.Values{"backup.to": nas + "/colod"})
	if !rescue.Stop() {
		t.Fatal("the check of the settings has waited for the NAS")
	}
	if unix.Close(server); refused != nil {
		t.Error(refused)
	}
}
