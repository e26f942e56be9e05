package qmp

import "fmt"

// Version is a QEMU version.
type Version struct {
	Major, Minor, Micro int
	Package             string // the packager's name of it, may be empty
}

func (v Version) String() string { return fmt.Sprintf("%d.%d.%d", v.Major, v.Minor, v.Micro) }

// Less reports whether v is older than major.minor.micro.
func (v Version) Less(major, minor, micro int) bool {
	if v.Major != major {
		return v.Major < major
	}
	if v.Minor != minor {
		return v.Minor < minor
	}
	return v.Micro < micro
}

// Support says whether COLO is known to work in a QEMU version.
type Support uint8

// The zero value is invalid.
const (
	_           Support = iota
	Supported           // tried by colod's tests
	Unverified          // not tried; the run-time check decides
	Unsupported         // known to be broken or too old
	Faulty              // broken as QEMU has released it; a distribution may have added the repair
)

func (s Support) String() string {
	switch s {
	case Supported:
		return "supported"
	case Unverified:
		return "unverified"
	case Unsupported:
		return "unsupported"
	case Faulty:
		return "faulty"
	}
	return fmt.Sprintf("Support(%d)", uint8(s))
}

// Works names the versions of QEMU that colod's tests have run with, for messages that say what to
// use instead.
const Works = "7.2, 10.0.13, 10.2.2 or 11.1"

// Support classifies the version, with the reason in a sentence.
//
// 7.2.22, 10.0.13, 10.2.2 and 11.1.4 work, and 10.0.2 does not. The faulty versions are those
// without QEMU's commits 0b5bf4ea76 (the ordinary migration) and 2cc637f1ea (the abort). Emulated
// VMs meet more faults of QEMU's, for which the lab has a shim.
func (v Version) Support() (Support, string) {
	switch {
	case v.Major == 7 && v.Minor == 2, v.Major == 11 && v.Minor == 1:
		return Supported, fmt.Sprintf("QEMU %d.%d is supported", v.Major, v.Minor)
	case v.Major == 10 && v.Minor == 0 && v.Micro >= 13:
		return Supported, "QEMU 10.0.13 and later 10.0 are supported"
	case v.Major == 10 && v.Minor == 2 && v.Micro >= 2:
		return Supported, "QEMU 10.2.2 and later 10.2 are supported"
	case v.Less(7, 2, 0):
		return Unsupported, fmt.Sprintf("QEMU %s is too old: use %s", v, Works)
	case v.Major == 10 && v.Minor == 0 && v.Micro <= 2:
		return Unsupported, fmt.Sprintf("QEMU %s ends every COLO migration as an ordinary one: use %s", v, Works)
	case v.Major == 10 && (v.Minor == 0 && v.Micro < 7 || v.Minor == 1 && v.Micro < 3):
		return Faulty, fmt.Sprintf("QEMU %s is known to end every COLO migration as an ordinary one, which 10.0.7 and 10.1.3 repair", v)
	case v.Major == 8 && v.Minor == 2 && v.Micro < 4, v.Major == 9 && v.Minor == 0 && v.Micro == 0:
		return Faulty, fmt.Sprintf("the secondary of QEMU %s is known to abort when COLO begins, which 8.2.4 and 9.0.1 repair", v)
	default:
		return Unverified, fmt.Sprintf("QEMU %s has not been tried with VMs: colod's tests use %s", v, Works)
	}
}
