// Package placement decides whether a host can run the secondary of a VM, and which of several
// hosts gets it.
//
// The package is pure: the facts about the hosts and the VM are passed in. Every refusal comes with
// a sentence that names what the host has and what the VM needs. The same check is made twice: by
// the primary when it chooses a host, and by that host when it is asked to run the secondary.
package placement

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"colod/coordinator/witness/registry"
	"colod/internal/hardware"
	"colod/internal/util/usertext"
)

// Needs are what a VM requires of the host of its secondary. Hosts send them to each other.
type Needs struct {
	VM          string   `json:"Pair"`
	Memory      uint64   `json:"Memory"`      // of the VM, bytes
	SMP         int      `json:"SMP"`         // virtual CPUs
	Machine     string   `json:"Machine"`     // QEMU machine type
	CPU         string   `json:"CPU"`         // QEMU CPU model; may have flags behind it ("qemu64,+ssse3")
	Accel       string   `json:"Accel"`       // kvm or tcg, as the primary's QEMU uses; "" = either
	QEMU        string   `json:"QEMU"`        // version of the primary's QEMU, such as 7.2.22; "" = not known
	CPUFeatures []string `json:"CPUFeatures"` // flags of the host's CPU that the VM uses; may be empty
	Domain      string   `json:"Domain"`      // failure domain of the primary's host; "" = none
	Listed      []string `json:"Listed"`      // hosts of the VM's list, in its order
	Last        []string `json:"Last"`        // hosts with which protection failed lately, the latest last
	Partner     string   `json:"-"`           // host that had the other copy last; "" = not known
	Env         []string `json:"Env"`         // names of the variables in the environment of the VM's QEMU
	File        string   `json:"File"`        // a file outside the images that the VM's arguments name; "" = none
	AgentPort   bool     `json:"-"`           // the VM has the port of hardware.Traits
}

// Facts are what a host publishes about itself, and what the choosing host has concluded about it.
// An empty list means that the values are not known, and they are not checked.
type Facts struct {
	registry.Node
	Starting    bool   // its colod has just started, and does not know yet what the host can run
	Unreached   bool   // clients would not reach the VM there
	TooOld      string // why its colod cannot protect a VM together with this one; "" = it can
	NoAgentPort bool   // its colod cannot make the port of hardware.Traits
}

// Overhead is the memory, in bytes, that a secondary needs besides twice the VM's memory. The VM's
// memory is needed once for the running copy, and once for the checkpoint that is arriving.
const Overhead = 256 << 20

// SecondaryMemory is what a secondary of a VM with that much memory needs
// (bytes).
func SecondaryMemory(vm uint64) uint64 { return 2*vm + Overhead }

// Check returns the reasons why the host cannot run the secondary. No reason means that it can.
func Check(n Needs, f Facts) []string {
	if f.TooOld != "" {
		return []string{f.TooOld}
	}
	var no []string
	refuse := func(format string, a ...any) { no = append(no, fmt.Sprintf(format, a...)) }
	if f.Maintenance != "" {
		refuse("in maintenance: %s", f.Maintenance)
	}
	if n.AgentPort && f.NoAgentPort {
		refuse("its colod is too old for the VM's guest agent port; upgrade colod there, or run colod reboot for the VM")
	}
	listed := len(n.Listed) > 0 && slices.Contains(n.Listed, f.Name)
	if !f.Spare && len(n.Listed) > 0 && !listed {
		refuse("not in the VM's list of hosts (%s), and not a spare", strings.Join(n.Listed, ", "))
	}
	if f.Spare && len(n.Listed) > 0 && !listed {
		for _, name := range n.Env {
			if !slices.Contains(f.Env, name) {
				refuse("a spare host does not accept environment variables from other hosts, and vm.env has %s: set it in spare.env there, or add the host to the VM's list", name)
			}
		}
		if n.File != "" {
			refuse("vm.args names %s, and on a spare host it may only name files in /var/lib/colod-images: move the file, or add the host to the VM's list", n.File)
		}
	}
	if want := SecondaryMemory(n.Memory); f.MemFree < want {
		mib := usertext.FormatMiB[uint64]
		refuse("%s of memory are free of %s, a secondary needs %s (twice the VM's %s and %s)",
			mib(f.MemFree), mib(f.MemTotal), mib(want), mib(n.Memory), mib(Overhead))
	}
	// A VM with more processors than the host has runs there, but slower. An operator who lists the
	// host has accepted that.
	hasTooFewCPUs := n.SMP > 0 && f.CPUs > 0 && f.CPUs < n.SMP
	if !listed && hasTooFewCPUs {
		refuse("%d CPUs, the VM has %d; a host of the VM's list may have fewer", f.CPUs, n.SMP)
	}
	if kind, _ := hardware.SplitMachine(n.Machine); missing(f.Machines, kind) {
		refuse("QEMU there has no machine type %q; give vm.machine a versioned one that all hosts have", kind)
	}
	if model, _, _ := strings.Cut(n.CPU, ","); missing(f.Models, model) {
		refuse("QEMU there has no CPU model %q", model)
	}
	if missing(f.Accel, n.Accel) {
		refuse("accelerator %q does not work there (it has %s), and a VM cannot change it while it runs", n.Accel, strings.Join(f.Accel, ", "))
	}
	if len(f.CPUFlags) > 0 {
		var lacking []string
		for _, flag := range n.CPUFeatures {
			if !slices.Contains(f.CPUFlags, flag) {
				lacking = append(lacking, flag)
			}
		}
		if len(lacking) > 0 {
			refuse("its CPU lacks %s, which the VM uses; give vm.cpu a model that all hosts have", strings.Join(lacking, ", "))
		}
	}
	if why := checkVersions(n.QEMU, f.QEMU); why != "" {
		refuse("%s", why)
	}
	return no
}

// missing reports whether want is set, and the list have is known and lacks it.
func missing(have []string, want string) bool {
	return want != "" && len(have) > 0 && !slices.Contains(have, want)
}

// checkVersions returns why a VM cannot move from the primary's version of QEMU to the host's, or
// "". Newer releases of QEMU can read the state of older ones, but older releases can read newer
// state only within a major version. So a VM can move to the next major version, and cannot move
// back.
func checkVersions(primary, host string) string {
	if primary == "" || host == "" {
		return ""
	}
	a, aok := major(primary)
	b, bok := major(host)
	if aok && bok && a > b {
		return fmt.Sprintf("QEMU %s there, and the VM has run with %s: an older major version cannot take the VM; upgrade QEMU there, then restart colod", host, primary)
	}
	return ""
}

// rankVersion returns 1 for a host with a newer major version of QEMU than the primary's, else 0.
func rankVersion(primary, host string) int {
	a, aok := major(primary)
	b, bok := major(host)
	if aok && bok && b > a {
		return 1
	}
	return 0
}

func major(version string) (int, bool) {
	s, _, _ := strings.Cut(version, ".")
	n, err := strconv.Atoi(s)
	return n, err == nil
}

// Choose selects the host that is to run the secondary, out of those whose facts are given, and
// returns the reason for the choice. The host's name is "" if no host can run it. refused has the
// reason for each host that cannot.
//
// Among the hosts that fit, these preferences apply in order:
//   - protection has not failed with the host lately, or else it failed the longest ago;
//   - clients reach the VM on the host;
//   - its QEMU has the primary's major version, as the VM could not return from a newer one;
//   - it is in another failure domain than the primary;
//   - it had the last copy;
//   - it comes first in the VM's list of hosts.
//
// Of two equal hosts, the one with fewer VMs is taken, then the one with more free memory, then the
// first by name. Of more than two, two are drawn by lot. The one with clearly fewer VMs is taken,
// or else the first drawn. The lot depends only on the VM and its attempts, so the same facts give
// the same answer.
//
// Two hosts are drawn, instead of taking the best of all, because the facts are seconds old and
// many VMs choose at once when a host is lost. They would all take the same host. The better of two
// still keeps the load even (M. Mitzenmacher, "How useful is old information?", 2000).
func Choose(n Needs, all []Facts) (host, reason string, refused map[string]string) {
	refused = map[string]string{}
	var fit []*Facts
	for i := range all {
		f := &all[i]
		if no := Check(n, *f); len(no) > 0 {
			refused[f.Name] = strings.Join(no, "; ")
			continue
		}
		fit = append(fit, f)
	}
	switch {
	case len(fit) == 0:
		return "", "", refused
	case len(fit) == 1 && len(all) == 1:
		return fit[0].Name, "the only host that is ready", refused
	case len(fit) == 1:
		return fit[0].Name, "the only host that fits", refused
	}
	best := slices.MinFunc(fit, func(a, b *Facts) int { d, _ := rank(n, a, b); return d })
	var equals, rest []*Facts
	for _, f := range fit {
		if d, _ := rank(n, f, best); d == 0 {
			equals = append(equals, f)
		} else {
			rest = append(rest, f)
		}
	}
	switch {
	case len(equals) == 1:
		equals = append(equals, slices.MinFunc(rest, func(a, b *Facts) int { d, _ := compare(n, a, b); return d }))
	case len(equals) > 2:
		two := draw(n, equals)
		why := "as loaded as %s"
		if a, b := two[0].Running, two[1].Running; max(a, b)-min(a, b) > max(a, b)/near {
			why = "fewer VMs than %s"
			if b < a {
				two[0], two[1] = two[1], two[0]
			}
		}
		return two[0].Name, fmt.Sprintf(why+"; the two were drawn out of %d equals", two[1].Name, len(equals)), refused
	}
	a, b := equals[0], equals[1]
	d, why := compare(n, a, b)
	if d > 0 {
		a, b = b, a
	}
	return a.Name, fmt.Sprintf(why, b.Name), refused
}

// Numbers of VMs count as equal if they differ by at most 1/near of the greater one. In a burst of
// choices, small differences are chance. Following them would double the burst on the hosts that
// were ahead by one.
const near = 8

// draw selects two hosts by lot.
func draw(n Needs, from []*Facts) [2]*Facts {
	base := hash(offset64, n.VM+"/"+strconv.Itoa(len(n.Last))+"/")
	var two [2]*Facts
	var lots [2]uint64
	for _, f := range from {
		lot := mix(hash(base, f.Name))
		switch {
		case two[0] == nil || lot < lots[0]:
			two[1], lots[1] = two[0], lots[0]
			two[0], lots[0] = f, lot
		case two[1] == nil || lot < lots[1]:
			two[1], lots[1] = f, lot
		}
	}
	return two
}

// The constants of FNV-1a with 64 bits.
const offset64, prime64 = 14695981039346656037, 1099511628211

// hash continues the FNV-1a hash h with s.
func hash(h uint64, s string) uint64 {
	for i := range len(s) {
		h = (h ^ uint64(s[i])) * prime64
	}
	return h
}

// mix lets every bit of h change every bit of the result: names that differ
// in their last letter alone hardly differ in the upper bits of their hashes.
func mix(h uint64) uint64 {
	h = (h ^ h>>33) * 0xff51afd7ed558ccd
	h = (h ^ h>>33) * 0xc4ceb9fe1a85ec53
	return h ^ h>>33
}

// rank compares two hosts without regard to their load. It is negative if a is preferred to b. It
// also returns the reason for the preference, as a format with a place for the other host's name.
func rank(n Needs, a, b *Facts) (int, string) {
	failed := func(f *Facts) int { return slices.Index(n.Last, f.Name) + 1 }
	sameDomain := func(f *Facts) int {
		if n.Domain != "" && f.Domain == n.Domain {
			return 1
		}
		return 0
	}
	listed := func(f *Facts) int {
		if i := slices.Index(n.Listed, f.Name); i >= 0 {
			return i
		}
		return len(n.Listed)
	}
	if d := failed(a) - failed(b); d != 0 {
		return d, "failed less lately than %s"
	}
	unreached := func(f *Facts) int {
		if f.Unreached {
			return 1
		}
		return 0
	}
	if d := unreached(a) - unreached(b); d != 0 {
		return d, "clients reach the VM there, unlike on %s"
	}
	if d := rankVersion(n.QEMU, a.QEMU) - rankVersion(n.QEMU, b.QEMU); d != 0 {
		return d, "the primary's version of QEMU, unlike %s"
	}
	if d := sameDomain(a) - sameDomain(b); d != 0 {
		return d, "in another failure domain than the primary, unlike %s"
	}
	if (a.Name == n.Partner) != (b.Name == n.Partner) {
		if a.Name == n.Partner {
			return -1, "had the last copy, unlike %s"
		}
		return 1, "had the last copy, unlike %s"
	}
	return listed(a) - listed(b), "earlier in the VM's list than %s"
}

// compare is rank, but decides between equal hosts by their load.
func compare(n Needs, a, b *Facts) (int, string) {
	if d, why := rank(n, a, b); d != 0 {
		return d, why
	}
	if d := a.Running - b.Running; d != 0 {
		return d, "fewer VMs than %s"
	}
	if a.MemFree != b.MemFree {
		if a.MemFree > b.MemFree {
			return -1, "more free memory than %s"
		}
		return 1, "more free memory than %s"
	}
	return strings.Compare(a.Name, b.Name), "as good as %s, and first by name"
}

// Refusals joins the reasons for which Choose refused hosts into one text, ordered by host name.
func Refusals(refused map[string]string) string {
	var parts []string
	for name, why := range refused {
		parts = append(parts, name+": "+why)
	}
	slices.Sort(parts)
	return strings.Join(parts, ". ")
}
