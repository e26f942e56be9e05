package config

import (
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"colod/qmp"
	"colod/qmp/disk"
)

// OwnQEMU is the program with which this node runs guests that it has no description of.
func (c *Config) OwnQEMU() string {
	switch {
	case c.Spare.QEMU != "":
		return c.Spare.QEMU
	case len(c.Pairs) > 0:
		return c.Pairs[0].VM.QEMU
	}
	return "qemu-system-x86_64"
}

// OwnEnv is the environment that goes with OwnQEMU.
func (c *Config) OwnEnv() map[string]string {
	if len(c.Spare.Env) == 0 && len(c.Pairs) > 0 {
		return c.Pairs[0].VM.Env
	}
	return c.Spare.Env
}

// Where the arguments of a guest may name files on a node that has them from another node.
var (
	imageDirs   = []string{"/var/lib/colod-images", "/var/lib/colod/images", "/usr/share", "/usr/lib"}
	harmlessDev = []string{"/dev/null", "/dev/zero", "/dev/random", "/dev/urandom", "/dev/hwrng"}
)

// ForeignFile is the first file outside the images that vm.args name; "" if there is none. A spare node has the description of a pair
// from etcd, and whoever can write there must not choose what QEMU reads and writes on it.
func (p *Pair) ForeignFile() string {
	// QEMU takes a kernel's path among a machine's properties. The empty word keeps these two values from counting as options.
	return foreign(append([]string{p.VM.Machine, p.VM.CPU, ""}, p.VM.Args...))
}

// foreignReach is the first entry of vm.reach that a spare node refuses; "" if there is none.
func (p *Pair) foreignReach() string {
	if slices.Contains(p.VM.Reach, qmp.ReachEverything) {
		return qmp.ReachEverything
	}
	return foreign(p.VM.Reach)
}

func foreign(args []string) string {
	for i, arg := range args {
		// The paths in a kernel's command line are the guest's. Behind another option, -append may be a value.
		if i > 1 && args[i-1] == "-append" && !strings.HasPrefix(args[i-2], "-") {
			continue
		}
		// Both are ways to write a slash that is not seen below.
		if strings.Contains(arg, `\`) || strings.Contains(strings.ToLower(arg), "%2f") {
			return arg
		}
		for _, word := range wordsOf(arg) {
			up := slices.Contains(strings.Split(word, "/"), "..")
			if !up && !strings.HasPrefix(word, "/") {
				continue
			}
			file := path.Clean(word)
			if !up && (slices.Contains(harmlessDev, file) || slices.ContainsFunc(imageDirs, func(dir string) bool { return within(file, dir) })) {
				continue
			}
			return word
		}
	}
	return ""
}

// wordsOf are the parts of an argument that may be files.
func wordsOf(arg string) []string {
	for _, web := range []string{"http://", "https://"} { // such as the address of cloud-init's data
		arg = strings.ReplaceAll(arg, web, "")
	}
	return strings.FieldsFunc(arg, func(r rune) bool { return strings.ContainsRune(",=:;?&\"'{}[] \t\n", r) })
}

func within(file, dir string) bool {
	return dir != "" && strings.HasPrefix(file+"/", path.Clean(dir)+"/")
}

// files are what a pair names on its node, and whether the guest writes it.
func (p *Pair) files() map[string]bool {
	all := map[string]bool{}
	read := append([]string{p.VM.Kernel, p.VM.Initrd, p.VM.Agent}, p.CDROMs...)
	for _, arg := range slices.Concat(p.VM.Args, p.VM.Reach) {
		read = append(read, wordsOf(arg)...)
	}
	for _, file := range read {
		all[path.Clean(file)] = false
	}
	for _, d := range p.Disks {
		all[path.Clean(d.Path)] = d.Kind != string(disk.Shared)
	}
	all[path.Clean(p.VM.NVRAM)] = true
	maps.DeleteFunc(all, func(file string, _ bool) bool { return !path.IsAbs(file) })
	return all
}

// shares is the first file that a pair has in common with another one, of which either guest writes it; "" if there is none. A directory
// has all files in it.
func (p *Pair) shares(other *Pair) string {
	theirs := other.files()
	own := p.files()
	for _, file := range slices.Sorted(maps.Keys(own)) {
		for at, written := range theirs {
			if file == at && (own[file] || written) || written && within(at, file) {
				return at
			}
		}
	}
	return ""
}

// MakeOwn makes a description by another node one of this node: with its own program, environment and fencing. The error says why a guest
// that needs something else cannot run here, or one that needs a file of the others, which are the pairs of this node.
func (c *Config) MakeOwn(p *Pair, others ...*Pair) error {
	own := c.OwnEnv()
	for _, name := range slices.Sorted(maps.Keys(p.VM.Env)) {
		if _, ok := own[name]; !ok {
			return fmt.Errorf("vm.env has %s, and a spare node uses no environment of other nodes: set it in spare.env there, or add the node to the pair's list", name)
		}
	}
	if file := p.ForeignFile(); file != "" {
		return fmt.Errorf("vm.args name %s, and on a spare node they may only name files in %s: move the file, or add the node to the pair's list", file, imageDirs[0])
	}
	if file := p.foreignReach(); file != "" {
		return fmt.Errorf("vm.reach has %s, and on a spare node it may only name files in %s: add the node to the pair's list", file, imageDirs[0])
	}
	for _, file := range slices.Sorted(maps.Keys(p.files())) {
		private := slices.ContainsFunc([]string{"/etc", "/proc", "/sys", c.RunDir, c.StateDir}, func(dir string) bool { return within(file, dir) })
		if private && !within(file, filepath.Join(c.StateDir, "images")) {
			return fmt.Errorf("the pair has the file %s, which is not for guests on this node: move it to %s", file, imageDirs[0])
		}
	}
	for i := range c.Pairs {
		others = append(others, &c.Pairs[i])
	}
	for _, other := range others {
		if file := p.shares(other); file != "" && other.Name != p.Name {
			return fmt.Errorf("the pair has the file %s, which belongs to pair %s on this node: give it another path", file, other.Name)
		}
	}
	p.VM.QEMU, p.VM.Env, p.Fencing = c.OwnQEMU(), own, c.Fencing
	return nil
}
