package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"colod/coordinator/config"
	"colod/coordinator/placement"
	"colod/internal/admin/vmimport"
	"colod/internal/util/termsafe"
	"colod/qmp"
)

// imagesDir is where imported images go: no package and no playbook removes anything there.
const imagesDir = "/var/lib/colod-images"

type importOptions struct {
	config, name, format, to, bridge, tap string
	nvram                                 string
	uefi, bios                            bool
	nodes, disks, cdroms                  []string
	check                                 bool
	known                                 []config.PairNode // nodes that need not be named
}

func (c *cli) importCommand() *cobra.Command {
	var o importOptions
	cmd := &cobra.Command{
		Use:   "import FILE|-",
		Short: "Move a VM to colod: from a disk image, libvirt, Proxmox VE, VMware, VirtualBox or Hyper-V",
		Long: `Import copies the disks of a VM, and prints the entry for 'pairs' in colod.yaml. The VM must be
shut down. Its own images are only read.

The file is one of these. - reads the last two from standard input.

  a disk image           qcow2, raw, VMDK, VDI, VHD, VHDX or another format that qemu-img reads
  an appliance           OVA, or OVF with its disks beside it
  a VM of VMware         VMX with its disks beside it
  a backup of Proxmox VE vzdump-qemu-100-*.vma, also .zst, .gz or .lzo
  a VM of Proxmox VE     /etc/pve/qemu-server/100.conf
  a domain of libvirt    as virsh dumpxml writes it

Nodes and bridge come from the configuration file, or from --node and --bridge. Standard error shows
what changes for the guest.`,
		Example: `  colod import web1.qcow2 --node a=198.51.100.1 --node b=198.51.100.2 --bridge br0
  virsh dumpxml web1 | colod import - --check
  virsh dumpxml web1 | colod import - > web1.yaml
  colod import /etc/pve/qemu-server/100.conf --check
  colod import appliance.ova --bridge br0 > web1.yaml`,
		Args: rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, stop := untilHangup(cmd.Context())
			defer stop()
			o.bios = cmd.Flags().Changed("uefi") && !o.uefi
			err := c.importVM(ctx, args[0], o)
			if err != nil && ctx.Err() != nil {
				return fmt.Errorf("%s %s: interrupted; nothing is left of the copies", cmd.Name(), args[0])
			}
			return err
		},
	}
	c.socketFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&o.config, "config", defaultConfig, "configuration file with the nodes and the bridge")
	f.StringVar(&o.name, "name", "", "name of the pair (default: that of the domain or the image)")
	f.StringVar(&o.format, "format", "", "format of the image, such as raw (default: detected)")
	o.diskFlag(cmd)
	f.StringArrayVar(&o.cdroms, "cdrom", nil, "CD image for the guest, such as a seed for cloud-init; can be repeated")
	f.BoolVar(&o.uefi, "uefi", false, "the guest boots by UEFI, or with --uefi=false by BIOS (default: as its file or its disk says)")
	f.StringVar(&o.nvram, "nvram", "", "file of the UEFI variables that belongs to an image")
	f.StringVar(&o.to, "to", imagesDir, "directory for the copies of the disks")
	f.StringArrayVar(&o.nodes, "node", nil, "a node and its address, a=198.51.100.1; the first one runs the guest at first")
	f.StringVar(&o.bridge, "bridge", "", "bridge that the guest joins; one for each of several network cards: br0,br1")
	f.StringVar(&o.tap, "tap", "", "name of the guest's tap device, or several as in --bridge (default: the first free one of vm0, vm1, ...)")
	f.BoolVar(&o.check, "check", false, "only show what would be done; copy nothing. The VM may run")
	return cmd
}

func (c *cli) importVM(ctx context.Context, source string, o importOptions) error {
	m, err := readSource(ctx, source, o)
	if err != nil {
		return usageError(err)
	}
	text, err := c.describe(ctx, m, o)
	if err != nil {
		return err
	}
	for _, d := range m.CDROMs {
		m.Differs = append(m.Differs, "the CD image "+d.Path+" is read on both hosts: copy it to the other one too")
	}
	if !o.check {
		p := newProgress(c.err)
		if err := m.CopyDisks(ctx, func(d vmimport.Disk, share float64) { p.show(d.Doing+" "+d.Title(), share, d.Size) }); err != nil {
			p.end()
			if exists := new(vmimport.ExistsError); errors.As(err, &exists) {
				err = fmt.Errorf("%w; if an import made it, --check prints its entry again", err)
			}
			return fmt.Errorf("import %s: %w", m.Name, err)
		}
		p.end()
	}
	if c.json {
		type disk struct {
			Source string `json:"source"`
			Path   string `json:"path"`
			Size   int64  `json:"size"` // bytes
		}
		list := func(from []vmimport.Disk) []disk {
			all := []disk{}
			for _, d := range from {
				all = append(all, disk{d.Source, d.Path, d.Size})
			}
			return all
		}
		c.printJSON(map[string]any{"pair": m.Name, "copied": !o.check, "config": text, "disks": list(m.Disks), "cdroms": list(m.CDROMs), "differs": append([]string{}, m.Differs...)})
		return nil
	}
	if len(m.Differs) > 0 {
		fmt.Fprintf(c.err, "what changes for the guest of pair %s:\n", m.Name)
		for _, d := range m.Differs {
			fmt.Fprintf(c.err, "  - %s\n", termsafe.Line(d))
		}
	}
	if _, err := fmt.Fprint(c.out, config.MarkEnd(text)); err != nil {
		return fmt.Errorf("import %s: print the entry: %w; --check prints it again", m.Name, err)
	}
	if !o.check {
		fmt.Fprintf(c.err, "next: put this entry into the list 'pairs' of colod.yaml on all nodes, run 'colod config check', and restart colod\n")
	}
	return nil
}

// describe looks at what is to be copied, and writes the entry for the list pairs.
func (c *cli) describe(ctx context.Context, m *vmimport.Machine, o importOptions) (string, error) {
	if o.name != "" {
		m.Name = o.name
	}
	at, err := importPlace(o, m)
	if err != nil {
		return "", usageError(err)
	}
	dir, err := filepath.Abs(o.to)
	if err != nil {
		return "", err
	}
	if err := errors.Join(o.addDisks(m), o.addCDROMs(m)); err != nil {
		return "", usageError(err)
	}
	if err := o.addFirmware(m); err != nil {
		return "", usageError(err)
	}
	m.InUse = o.check
	if err := m.Fill(ctx, dir); err != nil {
		return "", fmt.Errorf("import %s: %w", m.Name, err)
	}
	if !slices.ContainsFunc([]string{imagesDir, "/var/lib/colod"}, func(own string) bool { return dir == own || strings.HasPrefix(dir, own+"/") }) {
		m.Differs = append(m.Differs, fmt.Sprintf("colod's service may not write in %s: on all nodes, make this directory, add ReadWritePaths=%[1]s with "+
			"'systemctl edit colod', and give it to the user colod (chown -R colod: %[1]s)", dir))
	}
	m.FitHost(ctx)
	if m.CPU == "" {
		m.CPU = c.commonCPU(ctx, at.Nodes)
	}
	text, err := m.Describe(at)
	if err != nil {
		return "", usageError(fmt.Errorf("import %s: %w", m.Name, err))
	}
	return text, nil
}

func (o *importOptions) diskFlag(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&o.disks, "disk", nil, "disk image of the guest besides those that its file names; can be repeated")
}

// addDisks gives the guest the disks of --disk.
func (o *importOptions) addDisks(m *vmimport.Machine) error {
	for _, name := range o.disks {
		path, err := filepath.Abs(name)
		if err != nil {
			return fmt.Errorf("import: --disk %s: %w", name, err)
		}
		m.Disks = append(m.Disks, vmimport.Disk{Source: path, Target: name, Named: true})
	}
	return nil
}

// addCDROMs gives the guest the CDs of --cdrom.
func (o *importOptions) addCDROMs(m *vmimport.Machine) error {
	for _, name := range o.cdroms {
		path, err := filepath.Abs(name)
		if err == nil {
			_, err = qmp.CDROMSize(path)
		}
		if err != nil {
			return fmt.Errorf("import: --cdrom %s: %w", name, err)
		}
		m.CDROMs = append(m.CDROMs, vmimport.Disk{Source: path, Target: name})
	}
	return nil
}

// addFirmware lets the guest boot as --uefi and --nvram say.
func (o *importOptions) addFirmware(m *vmimport.Machine) error {
	if o.uefi || o.nvram != "" || o.bios {
		m.BootBy(!o.bios)
	}
	if o.nvram == "" {
		return nil
	}
	path, err := filepath.Abs(o.nvram)
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		return fmt.Errorf("import: --nvram: %w", err)
	}
	m.NVRAM = []vmimport.Disk{{Source: path, Target: "nvram"}}
	return nil
}

// commonCPU is the best CPU model that the nodes can give a guest: as colod knows them, or this host alone while it does not run.
func (c *cli) commonCPU(ctx context.Context, nodes []config.PairNode) string {
	var facts []placement.Facts
	if cl, err := c.fetchCluster(ctx); err == nil {
		for _, n := range cl.Nodes {
			if slices.ContainsFunc(nodes, func(p config.PairNode) bool { return p.Name == n.Name }) {
				facts = append(facts, placement.Facts{Name: n.Name, QEMU: n.QEMU, Guests: n.Guests})
			}
		}
	}
	if len(facts) == 0 {
		facts = []placement.Facts{vmimport.Host(ctx)}
	}
	return placement.ChooseCPU(facts)
}

// importPlace is nodes, bridge and tap of a new pair.
func importPlace(o importOptions, m *vmimport.Machine) (vmimport.Place, error) {
	at := vmimport.Place{}
	if len(m.Cards) > config.MaxCards {
		return at, fmt.Errorf("import: the guest has %d network cards, and a pair can have %d: take some out", len(m.Cards), config.MaxCards)
	}
	cfg, err := config.LoadToExtend(o.config)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return at, fmt.Errorf("import: %w", err)
	}
	var taps []string
	if cfg != nil {
		for _, p := range cfg.Pairs {
			if p.Name == m.Name {
				return at, fmt.Errorf("import: %s has a pair %s already; choose another name (--name)", o.config, m.Name)
			}
			for _, card := range p.Cards() {
				taps = append(taps, card.Tap)
			}
			at.Bridge = cmp.Or(at.Bridge, p.Network.Bridge)
			if at.Nodes == nil {
				at.Nodes = p.Nodes
			}
		}
		at.Bridge, at.QEMU, at.Env = cmp.Or(at.Bridge, cfg.Spare.Bridge), cfg.Spare.QEMU, cfg.Spare.Env
	}
	if o.known != nil {
		at.Nodes = o.known
	}
	if len(o.nodes) > 0 {
		at.Nodes = nil
	}
	for _, n := range o.nodes {
		name, address, ok := strings.Cut(n, "=")
		if !ok || name == "" || address == "" {
			return at, fmt.Errorf("import: --node %s: write a node and its address, such as a=198.51.100.1", n)
		}
		if _, _, err := net.SplitHostPort(address); err != nil {
			address = net.JoinHostPort(strings.Trim(address, "[]"), "7420")
		}
		at.Nodes = append(at.Nodes, config.PairNode{Name: name, Address: address})
	}
	if len(at.Nodes) < 2 {
		return at, fmt.Errorf("import: which two nodes run the guest? %s has no pair to take them from: name them, such as --node a=198.51.100.1 --node b=198.51.100.2", o.config)
	}
	if err := o.bridges(m, &at); err != nil {
		return at, err
	}
	if o.tap != "" {
		at.Taps = strings.Split(o.tap, ",")
	}
	if len(at.Taps) > len(m.Cards) {
		return at, fmt.Errorf("import: --tap %s: the guest has %d network cards", o.tap, len(m.Cards))
	}
	for i := 0; len(at.Taps) < len(m.Cards); i++ {
		if tap := fmt.Sprintf("vm%d", i); !slices.Contains(taps, tap) && !slices.Contains(at.Taps, tap) {
			at.Taps = append(at.Taps, tap)
		}
	}
	return at, nil
}

// bridges puts the guest's network cards on the bridges of --bridge. One name for several cards is for those of which the source does
// not say it.
func (o *importOptions) bridges(m *vmimport.Machine, at *vmimport.Place) error {
	names := strings.Split(o.bridge, ",")
	switch {
	case o.bridge == "":
	case len(names) == len(m.Cards):
		for i, name := range names {
			m.Cards[i].Bridge = name
		}
	case len(names) == 1:
		at.Bridge = o.bridge
	default:
		return fmt.Errorf("import: --bridge %s: the guest has %d network cards; name one bridge for each, or one for all of which the domain names none", o.bridge, len(m.Cards))
	}
	for i := range m.Cards {
		if m.Cards[i].Bridge == "" && at.Bridge == "" {
			return errors.New("import: which bridge does the guest join? Name it, such as --bridge br0")
		}
	}
	return nil
}
