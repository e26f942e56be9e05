package doctor

import (
	"fmt"
	"strconv"

	"golang.org/x/sys/unix"

	"colod/internal/util/lazyre"
)

// hostKernel looks for a kernel whose KVM is known to lose timer interrupts.
func hostKernel(add adder) {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		add("kernel", Note, "", "its version is unknown: %v", err)
		return
	}
	if why := losesTimers(unix.ByteSliceToString(u.Version[:])); why != "" {
		add("kernel", Note, "upgrade the package linux-image-amd64 to 6.1.194-1 or newer, and reboot this host", "%s", why)
	}
}

var debianKernel = lazyre.New(`\bDebian 6\.1\.([0-9]+)-`)

// losesTimers says what is wrong with the kernel of this version (uname -v), "" if nothing is
// known. Debian's changelog of linux 6.1 has four corrections of timer interrupts of a VM whose
// state was loaded: in 6.1.66, .149, .184 and .193. The first package after them is 6.1.194-1. In
// which packages other distributions have them is not known for certain.
func losesTimers(version string) string {
	m := debianKernel().FindStringSubmatch(version)
	if m == nil {
		return ""
	}
	if n, err := strconv.Atoi(m[1]); err != nil || n >= 194 {
		return ""
	}
	return fmt.Sprintf("KVM of Debian's kernel 6.1.%s can lose a VM's timer interrupt when the VM continues from a checkpoint: it may hang after a takeover until something else wakes it", m[1])
}
