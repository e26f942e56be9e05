package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/vmimport"
	"colod/coordinator/config"
	"colod/internal/util/termsafe"
)

func (c *cli) importCommand() *cobra.Command {
	var o vmimport.Options
	cmd := &cobra.Command{
		Use:   "import FILE|-",
		Short: "Copy the disks of a VM, and print its entry for the configuration file",
		Long: `Import copies the disks of a VM, and prints the entry for 'pairs' in colod.yaml. The VM must be
shut down. Its own images are only read.

The file is one of these. - reads the last two from standard input.

  a disk image           qcow2, raw, VMDK, VDI, VHD, VHDX or another format that qemu-img reads
  an appliance           OVA, or OVF with its disks beside it
  a VM of VMware         VMX with its disks beside it
  a backup of Proxmox VE vzdump-qemu-100-*.vma, also .zst, .gz or .lzo
  a VM of Proxmox VE     /etc/pve/qemu-server/100.conf
  a domain of libvirt    as virsh dumpxml writes it

Hosts and bridge come from the configuration file, or from --node and --bridge. If the file has no
VM yet, the hosts are this host and the one that is connected with it. Standard error shows what
changes for the VM.`,
		Example: `  colod import web1.qcow2 --node a=198.51.100.1 --node b=198.51.100.2 --bridge br0
  virsh dumpxml web1 | colod import - --check
  virsh dumpxml web1 | colod import - > web1.yaml
  colod import /etc/pve/qemu-server/100.conf --check
  colod import appliance.ova --bridge br0 > web1.yaml`,
		Args: rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, stop := untilHangup(cmd.Context())
			defer stop()
			o.BIOS = cmd.Flags().Changed("uefi") && !o.UEFI
			o.Daemon = c.daemon()
			err := c.importVM(ctx, args[0], o)
			if err != nil && ctx.Err() != nil {
				return fmt.Errorf("%s %s: interrupted; nothing is left of the copies", cmd.Name(), args[0])
			}
			return err
		},
	}
	c.socketFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&o.Config, "config", defaultConfig, "configuration file with the hosts and the bridge")
	f.StringVar(&o.Name, "name", "", "name of the VM (default: that of the domain or the image)")
	f.StringVar(&o.Format, "format", "", "format of the image, such as raw (default: detected)")
	diskFlag(cmd, &o)
	cpuFlag(cmd, &o)
	exposureFlag(cmd, &o)
	f.StringArrayVar(&o.CDROMs, "cdrom", nil, "CD image for the VM, such as a seed for cloud-init; can be repeated")
	f.BoolVar(&o.UEFI, "uefi", false, "the VM boots by UEFI, or with --uefi=false by BIOS (default: as its file or its disk says)")
	f.StringVar(&o.NVRAM, "nvram", "", "file of the UEFI variables that belongs to an image")
	f.StringVar(&o.To, "to", vmimport.ImagesDir, "directory for the copies of the disks")
	f.StringArrayVar(&o.Hosts, "node", nil, "a host and its address, a=198.51.100.1; the first one runs the VM at first")
	f.StringVar(&o.Bridge, "bridge", "", "bridge that the VM joins; one for each of several network cards: br0,br1")
	f.StringVar(&o.Tap, "tap", "", "name of the VM's tap device, or several as in --bridge (default: the first free one of vm0, vm1, ...)")
	f.BoolVar(&o.Check, "check", false, "only show what would be done; copy nothing. The VM may run")
	return cmd
}

func (c *cli) importVM(ctx context.Context, source string, o vmimport.Options) error {
	m, err := vmimport.ReadSource(ctx, source, o.Format)
	if err != nil {
		return usageError(err)
	}
	text, err := o.MakeEntry(ctx, m)
	if err != nil {
		return err
	}
	m.Differs = append(m.Differs, o.TryEntry(ctx, text)...)
	if !o.Check {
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
		c.printJSON(map[string]any{"pair": m.Name, "copied": !o.Check, "config": text, "disks": list(m.Disks), "cdroms": list(m.CDROMs), "differs": append([]string{}, m.Differs...)})
		return nil
	}
	if len(m.Differs) > 0 {
		fmt.Fprintf(c.err, "what changes for VM %s:\n", m.Name)
		for _, d := range m.Differs {
			fmt.Fprintf(c.err, "  - %s\n", termsafe.Line(d))
		}
	}
	if _, err := fmt.Fprint(c.out, config.MarkEnd(text)); err != nil {
		return fmt.Errorf("import %s: print the entry: %w; --check prints it again", m.Name, err)
	}
	if !o.Check {
		fmt.Fprintf(c.err, "next: put this entry into the list 'pairs' of colod.yaml on all hosts, and run 'colod config check' and 'colod reload'\n")
	}
	return nil
}

func cpuFlag(cmd *cobra.Command, o *vmimport.Options) {
	cmd.Flags().StringVar(&o.CPU, "cpu", "", "QEMU's CPU model (default: the one that the VM names, or the best that both hosts have)")
}

func exposureFlag(cmd *cobra.Command, o *vmimport.Options) {
	cmd.Flags().BoolVar(&o.AllowExposure, "allow-exposure", false, "accept that the VM loses its hypervisor's firewall or private network, or that a disconnected card is connected")
}

func diskFlag(cmd *cobra.Command, o *vmimport.Options) {
	cmd.Flags().StringArrayVar(&o.Disks, "disk", nil, "disk image of the VM besides those that its file names; can be repeated")
}
