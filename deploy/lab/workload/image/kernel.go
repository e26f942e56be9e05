package image

import (
	"bytes"
	"context"
	"debug/elf"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// This file takes the kernel and the drivers of the lab's VM from the distribution's packages. A
// tree is the packages' files in memory, by path (debian.go).

// kernelPackages each depend on a distribution's newest kernel. Those made for virtual machines
// come first: their drivers are few, so they download and start fast.
var kernelPackages = []string{
	"linux-image-cloud-amd64",                                       // Debian
	"linux-image-virtual", "linux-image-kvm", "linux-image-generic", // Ubuntu
	"linux-image-amd64",      // Debian
	"proxmox-default-kernel", // Proxmox VE
}

// kernelPart matches the dependencies of kernelPackages that hold the kernel or its drivers.
var kernelPart = regexp.MustCompile(`^(linux-(image|binary|modules|base)-|(proxmox|pve)-kernel-[0-9])`)

type driverList struct {
	file    string
	drivers []string
}

// driverLists are the VM's drivers, by the file in /lib/modules that lists them in loading
// order. Every VM loads the first list, and each other one only if it has such a device.
var driverLists = []driverList{
	{"order", []string{"virtio_pci", "virtio_net", "virtio_blk", "button", "evdev", "pvpanic_mmio"}},
	{"disk-order", []string{"ext4"}},
	{"agent-order", []string{"virtio_console"}},
	{"cdrom-order", []string{"virtio_scsi", "sr_mod"}},
}

var (
	kernelPath = regexp.MustCompile(`^/boot/vmlinuz-([^/]+)$|^/usr/lib/modules/([^/]+)/vmlinuz$`)
	modulePath = regexp.MustCompile(`([^/]+)\.ko(\.[a-z0-9]+)?$`)
	// foreignDrivers are not read into memory. They are most of a kernel for real machines.
	foreignDrivers = regexp.MustCompile(`/(sound|gpu|media|wireless|ethernet|infiniband|iio|staging)/`)
)

// kernel is what the VM takes from a kernel's packages.
type kernel struct {
	release string
	vmlinuz []byte
	files   map[string][]byte // the VM's /lib/modules: drivers, and the lists of them
}

func (k *kernel) addDrivers(c *cpioWriter) {
	for _, name := range sortedKeys(k.files) {
		c.File("/lib/modules/"+name, 0o644, k.files[name])
	}
}

// findKernel downloads the kernels that apt offers into dir, until one has all drivers.
func findKernel(ctx context.Context, dir string, lists []driverList, progress func(string)) (*kernel, error) {
	offered, err := offeredPackages(ctx, kernelPackages)
	if err != nil {
		return nil, err
	}
	if len(offered) == 0 {
		return nil, notOffered("a kernel", kernelPackages)
	}
	var unfit []error
	for _, meta := range offered {
		names, err := closure(ctx, []string{meta}, kernelPart.MatchString)
		if err != nil {
			return nil, err
		}
		progress("downloading " + strings.Join(names, ", "))
		tree, err := readPackages(ctx, dir, names, func(name string) bool {
			return kernelPath.MatchString(name) || strings.HasPrefix(name, "/usr/lib/modules/") && !foreignDrivers.MatchString(name)
		})
		if err != nil {
			return nil, err
		}
		k, err := readKernel(ctx, tree, lists)
		if err == nil {
			return k, nil
		}
		unfit = append(unfit, fmt.Errorf("%s: %w", meta, err))
		progress(unfit[len(unfit)-1].Error())
	}
	return nil, fmt.Errorf("no kernel that apt offers here fits the VM: %w", errors.Join(unfit...))
}

// readKernel takes the kernel and the VM's drivers from the files of its packages.
func readKernel(ctx context.Context, tree map[string]file, lists []driverList) (*kernel, error) {
	k := &kernel{files: map[string][]byte{}}
	for _, name := range sortedKeys(tree) {
		if m := kernelPath.FindStringSubmatch(name); m != nil && len(tree[name].data) > 0 {
			k.release, k.vmlinuz = m[1]+m[2], tree[name].data
		}
	}
	if k.vmlinuz == nil {
		return nil, errors.New("its packages hold no vmlinuz")
	}
	dir := "/usr/lib/modules/" + k.release + "/"
	r := driverResolver{tree: tree, paths: map[string]string{}, builtIn: map[string]bool{}, files: k.files}
	for name := range tree {
		if strings.HasPrefix(name, dir) && modulePath.MatchString(name) {
			r.paths[driverName(name)] = name
		}
	}
	for name := range strings.FieldsSeq(string(tree[dir+"modules.builtin"].data)) {
		r.builtIn[driverName(name)] = true
	}
	var always []string
	for i, list := range lists {
		r.order = slices.Clone(always)
		for _, name := range list.drivers {
			if err := r.add(ctx, name, nil); err != nil {
				return nil, err
			}
		}
		k.files[list.file] = []byte(strings.Join(r.order[len(always):], "\n") + "\n")
		if i == 0 {
			always = r.order
		}
	}
	return k, nil
}

// driverName returns the name of a module or of its file as the kernel spells it.
func driverName(name string) string {
	name, _, _ = strings.Cut(path.Base(name), ".ko")
	return strings.ReplaceAll(name, "-", "_")
}

// driverResolver does the work of depmod and modprobe, whose tables are in no package.
type driverResolver struct {
	tree    map[string]file
	paths   map[string]string // in tree, by the driver's name
	builtIn map[string]bool
	files   map[string][]byte // uncompressed, by the file's name in the VM
	order   []string          // of files; each comes after those that it needs
}

func (r *driverResolver) has(name string) bool { return r.builtIn[name] || r.paths[name] != "" }

// add appends a driver to the order, after all that it needs. users are the drivers that led to it.
func (r *driverResolver) add(ctx context.Context, name string, users []string) error {
	switch {
	case r.builtIn[name] || slices.Contains(r.order, name+".ko"):
		return nil
	case slices.Contains(users, name):
		return fmt.Errorf("the driver %s depends on itself", name)
	case !r.has(name) && len(users) > 0:
		return fmt.Errorf("the driver %s, which %s needs, is neither a module nor in modules.builtin", name, users[len(users)-1])
	case !r.has(name):
		return fmt.Errorf("the driver %s is neither a module nor in modules.builtin", name)
	}
	at := r.paths[name]
	data, err := decompress(ctx, r.tree[at].data, modulePath.FindStringSubmatch(at)[2])
	if err != nil {
		return fmt.Errorf("decompress %s: %w", at, err)
	}
	needs, err := moduleDependencies(data)
	if err != nil {
		return fmt.Errorf("read %s: %w", at, err)
	}
	for _, need := range needs {
		// ext4 asks for the algorithm crc32c, whose driver for all processors is crc32c_generic.
		if !r.has(need) && r.has(need+"_generic") {
			need += "_generic"
		}
		if err := r.add(ctx, need, append(users, name)); err != nil {
			return err
		}
	}
	r.files[name+".ko"] = data
	r.order = append(r.order, name+".ko")
	return nil
}

// moduleDependencies returns the drivers that a module wants loaded first: "depends=a,b" and
// "softdep=pre: c post: d" of its section .modinfo (modprobe.d(5)).
func moduleDependencies(module []byte) ([]string, error) {
	f, err := elf.NewFile(bytes.NewReader(module))
	if err != nil {
		return nil, err
	}
	section := f.Section(".modinfo")
	if section == nil {
		return nil, errors.New("it has no section .modinfo")
	}
	info, err := section.Data()
	if err != nil {
		return nil, err
	}
	var needs []string
	for entry := range strings.SplitSeq(string(info), "\x00") {
		key, value, _ := strings.Cut(entry, "=")
		switch key {
		case "depends":
			value = strings.ReplaceAll(value, ",", " ")
		case "softdep":
			_, value, _ = strings.Cut(value, "pre:")
			value, _, _ = strings.Cut(value, "post:")
		default:
			continue
		}
		for name := range strings.FieldsSeq(value) {
			needs = append(needs, driverName(name))
		}
	}
	return needs, nil
}
