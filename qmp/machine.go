package qmp

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// This file reads a VM's virtual hardware from QEMU, so that a running QEMU can be compared with
// what a configuration would make.

// Machine is the virtual hardware that a VM sees, and the part of it that is in the state stream,
// as QEMU reports it.
type Machine struct {
	Version Version
	Type    string // such as pc-i440fx-7.2, without QEMU's "-machine"
	KVM     bool
	Memory  int64 // bytes
	CPUs    int
	Devices []Device
	Blocks  []RAMBlock
}

// Device is one device. The Nth device of a type without an address has At "#N".
type Device struct {
	Type  string
	At    string            // bus and address, such as "pci.0 02.0"
	Props map[string]string // its properties as JSON, except those that name things of one QEMU process
}

// RAMBlock is one block of memory in the state stream.
type RAMBlock struct {
	Name string
	Size uint64 // bytes, at most
}

// passing are the device properties that say nothing of the VM's hardware: names of backends, and
// values that change while the VM runs.
var passing = map[string]bool{
	"type": true, "realized": true, "hotplugged": true, "hotpluggable": true, "parent_bus": true,
	"netdev": true, "drive": true, "chardev": true, "memdev": true, "rtc-time": true, "date": true, "crash-information": true,
	"feature-words": true, "filtered-features": true, "unavailable-features": true, "fd": true,
	"cpu-hotplug-legacy": true, "pm_io_base": true, "smb_io_base": true, // registers that the firmware sets
	"acpi_index": true, "acpi-index": true, "failover_pair_id": true, "x-pcie-lnksta-dllla": true,
	"host_tunnel": true, "host_tunnel_csum": true, "guest_tunnel": true, "guest_tunnel_csum": true, // the secondary's NIC follows the primary's
	"disable_s3": true, "disable_s4": true, // not in the state stream, see SleepArgs
	"ioeventfd":    true,                 // not in the state stream either
	"tsc-deadline": true, "invtsc": true, // the secondary gets those of the primary, see Processor
	"cyls": true, "heads": true, "secs": true, "bios-chs-trans": true, // guessed from the disk, which the secondary gets
}

type qomProperty struct{ Name, Type string }

// MachineType is the type of the VM's machine with its version, such as pc-i440fx-7.2, also if it
// was launched as pc.
func (v *QEMU) MachineType(ctx context.Context) (string, error) { return machineType(ctx, v.mon) }

func machineType(ctx context.Context, q *Monitor) (string, error) {
	var kind string
	if err := q.Run(ctx, "qom-get", map[string]string{"path": "/machine", "property": "type"}, &kind); err != nil {
		return "", fmt.Errorf("ask for the machine type: %w", err)
	}
	return strings.TrimSuffix(kind, "-machine"), nil
}

// Size is how many bytes of memory and how many processors the VM has.
func (v *QEMU) Size(ctx context.Context) (memory int64, cpus int, err error) {
	if memory, cpus, err = machineSize(ctx, v.mon); err != nil {
		err = fmt.Errorf("ask for memory and processors: %w", err)
	}
	return memory, cpus, err
}

func machineSize(ctx context.Context, q *Monitor) (int64, int, error) {
	var memory struct {
		Base int64 `json:"base-memory"`
	}
	if err := q.Run(ctx, "query-memory-size-summary", nil, &memory); err != nil {
		return 0, 0, err
	}
	var cpus []json.RawMessage
	err := q.Run(ctx, "query-cpus-fast", nil, &cpus)
	return memory.Base, len(cpus), err
}

// ReadMachine asks QEMU for the VM's hardware. It takes some hundred commands; the VM runs
// meanwhile.
func (v *QEMU) ReadMachine(ctx context.Context) (*Machine, error) { return readMachine(ctx, v.mon) }

func readMachine(ctx context.Context, q *Monitor) (*Machine, error) {
	m := &Machine{Version: q.Version()}
	fail := func(err error) (*Machine, error) { return nil, fmt.Errorf("read machine: %w", err) }
	var err error
	if m.Type, err = machineType(ctx, q); err != nil {
		return fail(err)
	}
	if m.KVM, err = q.UsesKVM(ctx); err != nil {
		return fail(err)
	}
	if m.Memory, m.CPUs, err = machineSize(ctx, q); err != nil {
		return fail(err)
	}
	var blocks string
	if err := q.Run(ctx, "human-monitor-command", map[string]string{"command-line": "info ramblock"}, &blocks); err != nil {
		return fail(err)
	}
	m.Blocks = ramBlocks(blocks)
	r := deviceReader{q: q, seen: map[string]int{}}
	for _, root := range []string{"/machine/unattached", "/machine/peripheral", "/machine/peripheral-anon", "/machine"} {
		if err := r.read(ctx, root, 0); err != nil {
			return fail(err)
		}
	}
	m.Devices = r.found
	return m, nil
}

// ramBlocks reads the answer of info ramblock: name, page size, then offset, used and total in
// hexadecimal.
func ramBlocks(text string) []RAMBlock {
	var all []RAMBlock
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		hex := slices.DeleteFunc(slices.Clone(f), func(w string) bool { return !strings.HasPrefix(w, "0x") })
		if len(f) == 0 || len(hex) < 3 {
			continue
		}
		size, err := strconv.ParseUint(hex[2][2:], 16, 64)
		if err == nil {
			all = append(all, RAMBlock{Name: f[0], Size: size})
		}
	}
	slices.SortFunc(all, func(a, b RAMBlock) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// deviceReader walks QEMU's tree of objects.
type deviceReader struct {
	q     *Monitor
	found []Device
	seen  map[string]int // devices without an address, by type
	cpu   bool           // one processor was read, and the others are alike
}

// maxDepth bounds the walk; devices lie within devices, such as a virtio device in its PCI card.
const maxDepth = 5

func (r *deviceReader) read(ctx context.Context, path string, depth int) error {
	var props []qomProperty
	if err := r.q.Run(ctx, "qom-list", map[string]string{"path": path}, &props); err != nil {
		return err
	}
	slices.SortFunc(props, func(a, b qomProperty) int { return strings.Compare(a.Name, b.Name) })
	if slices.ContainsFunc(props, func(p qomProperty) bool { return p.Name == "realized" }) {
		if err := r.device(ctx, path, props); err != nil {
			return err
		}
	}
	if depth == maxDepth {
		return nil
	}
	for _, p := range props {
		kind, child := strings.CutPrefix(p.Type, "child<")
		kind = strings.TrimSuffix(kind, ">")
		switch {
		case !child, kind == "container", kind == "irq", strings.HasPrefix(kind, "qemu:"), strings.HasSuffix(kind, "memory-region"):
			continue
		case strings.HasSuffix(kind, "-cpu"):
			if r.cpu {
				continue
			}
			r.cpu = true
		}
		if err := r.read(ctx, path+"/"+p.Name, depth+1); err != nil {
			return err
		}
	}
	return nil
}

func (r *deviceReader) device(ctx context.Context, path string, props []qomProperty) error {
	d := Device{Props: map[string]string{}}
	get := func(name string, to any) error {
		return r.q.Run(ctx, "qom-get", map[string]string{"path": path, "property": name}, to)
	}
	if err := get("type", &d.Type); err != nil {
		return err
	}
	var addr *int
	// QEMU 10 calls the type of a PCI address "str", and still answers with a number.
	onPCI := slices.ContainsFunc(props, func(p qomProperty) bool { return p.Name == "multifunction" })
	for _, p := range props {
		switch {
		case p.Name == "addr" && (onPCI || strings.HasSuffix(p.Type, "32")):
			var n int
			if get(p.Name, &n) == nil {
				addr = &n
			}
		case passing[p.Name], strings.HasPrefix(p.Name, "legacy-"), strings.HasPrefix(p.Type, "child<"),
			strings.HasPrefix(p.Type, "link<"), strings.HasPrefix(p.Type, "struct"), p.Type == "GuestPanicInformation":
		default:
			var v json.RawMessage
			err := get(p.Name, &v)
			var refused *Error
			switch {
			case err == nil:
				d.Props[p.Name] = string(v)
			case errors.As(err, &refused) && refused.Cause == nil: // the property has no value
			default:
				return err
			}
		}
	}
	switch {
	case addr != nil && *addr >= 0:
		var bus string
		_ = get("parent_bus", &bus) // without the bus, the address alone has to do
		d.At = fmt.Sprintf("%s %02x.%x", filepath.Base(bus), *addr>>3, *addr&7)
	default:
		d.At = "#" + strconv.Itoa(r.seen[d.Type])
		r.seen[d.Type]++
	}
	r.found = append(r.found, d)
	return nil
}

// Expect is the machine that a configuration makes. QEMU is started for it, does not run the VM,
// has neither network nor disks, and is ended again.
func Expect(ctx context.Context, cfg QEMUConfig) (*Machine, error) {
	fail := func(err error) (*Machine, error) {
		return nil, fmt.Errorf("make the configuration's machine to compare with: %w", err)
	}
	if err := cfg.complete(); err != nil {
		return fail(err)
	}
	bin, err := lookBinary(cfg.Binary)
	if err != nil {
		return fail(err)
	}
	args, err := lifeless(cfg.args(false))
	if err != nil {
		return fail(err)
	}
	dir, err := os.MkdirTemp("", "colod-expect-")
	if err != nil {
		return fail(err)
	}
	defer os.RemoveAll(dir)
	q, err := startBare(ctx, bin, dir, append(args, "-S")...)
	if err != nil {
		return fail(err)
	}
	defer q.end()
	m, err := readMachine(ctx, q.mon)
	if err != nil {
		return fail(err)
	}
	return m, nil
}

// blockNode is the part of a -blockdev argument that matters here.
type blockNode struct {
	Name string // of the node
	File string // the file that the node reads, or the node below it
}

func parseBlockNode(value string) (n blockNode, err error) {
	if !strings.HasPrefix(value, "{") {
		for _, key := range []string{"filename", "file.filename", "file"} {
			n.File = cmp.Or(n.File, option(value, key))
		}
		n.Name = option(value, "node-name")
		return n, nil
	}
	var node struct {
		Name     string `json:"node-name"`
		Filename string `json:"filename"`
		File     any    `json:"file"`
	}
	if err := json.Unmarshal([]byte(value), &node); err != nil {
		return n, fmt.Errorf("read argument -blockdev %s: %w", value, err)
	}
	n.Name, n.File = node.Name, node.Filename
	switch below := node.File.(type) {
	case string:
		n.File = below
	case map[string]any:
		n.File, _ = below["filename"].(string)
	}
	return n, nil
}

// flashFiles are the files behind the block nodes of the machine's firmware, by the nodes' names.
func flashFiles(args []string) map[string]string {
	files, nodes := map[string]string{}, map[string]string{}
	for i, opt := range args[:max(len(args)-1, 0)] {
		switch value := args[i+1]; opt {
		case "-machine", "-M":
			for _, key := range []string{"pflash0", "pflash1"} {
				files[option(value, key)] = ""
			}
		case "-blockdev":
			n, _ := parseBlockNode(value) // an argument that cannot be read is refused later
			nodes[n.Name] = n.File
		}
	}
	delete(files, "")
	for name := range files {
		file := nodes[name]
		for range nodes { // follow the chain of block nodes down to the file
			if below, ok := nodes[file]; ok {
				file = below
			}
		}
		files[name] = file
	}
	return files
}

// lifeless returns a command line with the same machine and devices, and no backends behind them:
// no file is written, no socket is opened. It refuses an option that it does not know how to cut
// off.
func lifeless(args []string) ([]string, error) {
	var out []string
	flash := flashFiles(args)
	for i := 0; i < len(args); i++ {
		opt, value := args[i], ""
		if i+1 < len(args) && !strings.HasPrefix(args[i+1], "-") {
			i++
			value = args[i]
		}
		switch opt {
		case "-name", "-display", "-vnc", "-spice", "-qmp", "-monitor", "-nodefaults", "-no-user-config", "-S", "-daemonize", "-pidfile",
			"-D", "-d", "-sandbox", "-msg", "-runas", "-incoming":
		case "-chardev":
			out = append(out, opt, "null,id="+option(value, "id"))
		case "-serial", "-parallel":
			if !strings.HasPrefix(value, "chardev:") && value != "none" {
				value = "null"
			}
			out = append(out, opt, value)
		case "-netdev":
			out = append(out, opt, "hubport,hubid=0,id="+option(value, "id"))
		case "-blockdev":
			node, err := parseBlockNode(value)
			if err != nil {
				return nil, err
			}
			size := "1073741824"
			if file, ok := flash[node.Name]; ok {
				size = flashSize(file)
			}
			out = append(out, opt, `{"driver":"null-co","node-name":`+strconv.Quote(node.Name)+`,"size":`+size+`}`)
		case "-drive":
			kept := []string{"file=null-co://", "format=raw"}
			if option(value, "if") == "pflash" {
				kept = []string{"driver=null-co", "size=" + flashSize(option(value, "file"))}
			}
			for o := range strings.SplitSeq(value, ",") {
				switch k, _, _ := strings.Cut(o, "="); k {
				case "if", "id", "index", "media", "bus", "unit", "readonly":
					kept = append(kept, o)
				}
			}
			out = append(out, opt, strings.Join(kept, ","))
		case "-object":
			kind, _, _ := strings.Cut(value, ",")
			switch kind {
			case "iothread", "rng-random", "rng-builtin", "memory-backend-ram", "secret", "throttle-group":
			default:
				return nil, fmt.Errorf("vm.args has -object %s, whose like is not made for a comparison", kind)
			}
			out = append(out, opt, value)
		case "-machine", "-M", "-cpu", "-m", "-smp", "-accel", "-device", "-global", "-kernel", "-initrd", "-append", "-bios", "-boot",
			"-rtc", "-smbios", "-uuid", "-vga", "-k", "-no-reboot", "-no-shutdown", "-no-hpet", "-no-acpi", "-enable-kvm", "-action",
			"-watchdog-action", "-overcommit", "-usb", "-usbdevice", "-numa":
			if out = append(out, opt); value != "" {
				out = append(out, value)
			}
		default:
			return nil, fmt.Errorf("vm.args has %s, whose like is not made for a comparison", opt)
		}
	}
	return out, nil
}

// option is the value of a key in QEMU's KEY=VALUE,... form.
func option(list, key string) string {
	for o := range strings.SplitSeq(list, ",") {
		if v, ok := strings.CutPrefix(o, key+"="); ok {
			return v
		}
	}
	return ""
}
