package hardware

import "strings"

// This file has the texts and the check for hosts whose processors differ too much to run one VM.

// LacksFeatures is part of the refusal of a host whose processor cannot run a VM. Other hosts look
// for this text.
const LacksFeatures = "its CPU lacks "

// VendorRisk says why a host of the other vendor is refused. KVM gives each copy its host's vendor,
// unless the model names one.
const VendorRisk = "a VM can crash after a takeover between processors of Intel and AMD"

// VendorCure says what to do about VendorRisk.
const VendorCure = "use hosts of one vendor, or accept the risk: add ,vendor=GenuineIntel or ,vendor=AuthenticAMD to vm.cpu, and run colod reboot"

// VendorsDiffer reports whether two names of processors, or of their vendors, are of Intel and AMD.
func VendorsDiffer(a, b string) bool {
	return strings.Contains(a, "Intel") && strings.Contains(b, "AMD") || strings.Contains(a, "AMD") && strings.Contains(b, "Intel")
}
