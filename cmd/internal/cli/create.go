package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/cloudinit"
	"colod/cmd/internal/admin/protect"
	"colod/cmd/internal/admin/vmimport"
	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/preflight"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/internal/exitcode"
	"colod/internal/hardware"
)

type createOptions struct {
	protect.Options
	seed               cloudinit.Options
	image, cdrom, disk string
	vlan               string
}

func (c *cli) createCommand() *cobra.Command {
	var o createOptions
	cmd := &cobra.Command{
		Use:   "create VM",
		Short: "Make a new VM from a cloud image or an installer, and protect it",
		Long: `Create checks both hosts, makes a VM, starts it, and waits until it is protected. Then it says how to
reach the VM. After an error or Ctrl-C, nothing is left of it.

With --image, the VM's disk is a copy of that file. cloud-init in the VM gets your key, address and
user-data from a CD that colod writes. With --cdrom alone, the disk is empty and the VM has a screen.
It boots the CD until a system is installed.

colod's CD also has cloud-init install and start qemu-guest-agent with apt, dnf or apk, after the
packages of your user-data and before its commands. Without a mirror, the VM works without the agent.
To leave the agent out, put vendor_data: {enabled: false} into your user-data.

colod refuses what cloud-init would drop, and names the line:
  --user-data       a wrong first line, broken YAML or a network section, also within gzip, MIME
                    and archives. Includes and the logic of a template are not checked
  --ssh-key         a damaged key, and one that no user gets, as when users lacks default
  --network-config  a version other than 1 or 2, an unknown key or a wrong value, a match by MAC
                    address, and a file without the VM's card. For systems without netplan, colod
                    spells a route to default out, and calls an entry eth0 whose match fits that name

It also refuses the address of the router, a host, the witness or another VM on the bridge. A VM that
is off counts only if it is on this host, and still has its CD from colod create.

The card is ens3 in Debian and Ubuntu, and eth0 in AlmaLinux and Alpine. colod's own settings have both
names and no MAC address, so a restored copy keeps its network. A system with ifupdown reports an error
for the name that it lacks. Cards that you add later get no settings.`,
		Example: `  colod create web1 --image debian-13-genericcloud-amd64.qcow2 --disk 20G --ssh-key ~/.ssh/id_ed25519.pub
  colod create fw1 --cdrom installer.iso --disk 32G --memory 4G`,
		Args: rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			o.Name, o.Daemon, o.BIOS = args[0], c.daemon(), cmd.Flags().Changed("uefi") && !o.UEFI
			if err := c.createVM(cmd.Context(), o); err != nil {
				return fmt.Errorf("create %s: %w", o.Name, err)
			}
			return nil
		},
	}
	c.socketFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&o.image, "image", "", "disk image to begin with, such as a cloud image; it is only read")
	f.StringVar(&o.cdrom, "cdrom", "", "CD image, such as an installer")
	f.StringVar(&o.disk, "disk", "", "size of the disk, such as 20G (default: that of --image)")
	f.StringVar(&o.Memory, "memory", "", "memory of the VM (default: 1G)")
	f.IntVar(&o.SMP, "smp", 1, "number of its processors")
	cpuFlag(cmd, &o.Options.Options)
	f.BoolVar(&o.UEFI, "uefi", false, "boot by UEFI (default: BIOS, unless the image has only a loader for UEFI)")
	f.StringArrayVar(&o.seed.KeyFiles, "ssh-key", nil, "file with public keys for the image's default user; can be repeated")
	f.StringVar(&o.seed.UserDataFile, "user-data", "", "your own user-data for cloud-init")
	f.StringVar(&o.seed.NetworkFile, "network-config", "", "your own network settings for cloud-init, in place of --address")
	f.StringSliceVar(&o.seed.Addresses, "address", nil, "fixed address, such as 192.0.2.10/24; once for IPv4, once for IPv6 (default: DHCP)")
	f.StringSliceVar(&o.seed.Gateways, "gateway", nil, "with --address: the router, once for each address")
	f.StringSliceVar(&o.seed.DNS, "dns", nil, "with --address: name servers (default: the router)")
	f.StringVar(&o.Bridge, "bridge", "", "bridge that the VM joins (default: that of the other VMs)")
	f.StringVar(&o.vlan, "vlan", "", "its VLAN on a VLAN-aware bridge, a list for a VM that tags its frames, or none; needed if another VM on the bridge has one")
	f.StringVar(&o.With, "with", "", "host that gets the copy, if there are several")
	f.StringVar(&o.To, "to", vmimport.ImagesDir, "directory for the VM's files, on both hosts")
	f.StringVar(&o.Config, "config", defaultConfig, "this host's configuration file")
	refuseSecondValues(cmd)
	return cmd
}

// checkSources makes the paths absolute, and returns the size of the disk in bytes.
func (o *createOptions) checkSources() (size int64, err error) {
	switch {
	case o.image == "" && o.cdrom == "":
		return 0, errors.New("name what the VM boots: --image FILE for a cloud image, or --cdrom FILE for an installer")
	case o.image == "" && o.disk == "":
		return 0, errors.New("name the size of the empty disk, such as --disk 32G")
	}
	for _, path := range []*string{&o.image, &o.cdrom} {
		if _, err := os.Stat(*path); *path != "" && err != nil {
			return 0, err
		} else if *path != "" {
			*path, _ = filepath.Abs(*path) // it was found
		}
	}
	if what, cure := preflight.CheckCD(o.cdrom); o.cdrom != "" && what != "" {
		return 0, errors.New(what + "; " + cure)
	}
	if o.disk == "" {
		return 0, nil
	}
	bytes, err := config.ParseSize(o.disk)
	if err == nil && bytes < 1<<20 {
		err = errors.New("a disk has 1M at least")
	}
	if err != nil {
		return 0, fmt.Errorf("--disk: %w", err)
	}
	return int64(bytes), nil
}

func (c *cli) createVM(typed context.Context, o createOptions) error {
	ctx, stop := untilHangup(typed)
	defer stop()
	size, err := o.checkSources()
	if err != nil {
		return usageError(err)
	}
	cloud, err := cloudinit.Read(o.seed)
	if err != nil {
		return usageError(err)
	}
	vlan, err := formatVLANs(o.vlan)
	if err != nil {
		return usageError(err)
	}
	card, cds := hardware.MakeMAC(), []string{}
	if o.cdrom != "" {
		cds = append(cds, o.cdrom)
	}
	if cloud != nil {
		f, err := os.CreateTemp("", "colod-seed-*.iso")
		if err != nil {
			return err
		}
		defer os.Remove(f.Name())
		if err := errors.Join(cloud.Write(f, o.Name), f.Close()); err != nil {
			return fmt.Errorf("write the CD for cloud-init: %w", err)
		}
		cds = append(cds, f.Name())
	}
	reporter := &protectReporter{cli: c, bar: newProgress(c.err)}
	job := protect.NewJob(protect.NewBuiltSource(func() (*vmimport.Machine, error) {
		m := vmimport.ForNew(o.Name, o.image, size, cds)
		m.Cards[0].MAC, m.Cards[0].VLAN = card, vlan
		return m, nil
	}), o.Options, reporter)
	if err = job.Check(ctx); err == nil && len(job.Problems) > 0 {
		err = errors.New(strings.Join(job.Problems, "; "))
	}
	if err == nil && o.vlan == "" {
		err = requireVLAN(o.Config, job.Machine.Cards[0].Bridge)
	}
	if err == nil && cloud != nil {
		err = job.CheckAddresses(ctx, cloud.Addresses)
		job.Notes = append(job.Notes, cloud.Notes...)
	}
	if err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	for _, note := range append(job.Machine.Differs, job.Notes...) {
		reporter.ShowStep("note", "note: "+note)
	}
	if err = job.Run(ctx); errors.Is(err, protect.ErrVMRuns) {
		return c.discardNewVM(ctx, job, job.Failure)
	} else if err != nil {
		return err
	}
	if c.json { // the status comes last
		reporter.ShowStep("reach", o.describeAccess(cloud))
	}
	if err = reporter.awaitNewVM(ctx, &job.Installer, 0); err != nil && isCtrlC(typed) { // the VM may be in use by now, so no other signal ends it
		return c.discardNewVM(ctx, job, exitcode.ErrInterrupted)
	} else if err == nil && !c.json {
		fmt.Fprintln(c.out, o.describeAccess(cloud))
	}
	return err
}

func isCtrlC(ctx context.Context) bool {
	return ctx.Err() != nil && strings.Contains(context.Cause(ctx).Error(), os.Interrupt.String())
}

// discardNewVM deletes a VM that this command has made and started, and returns why.
func (c *cli) discardNewVM(ctx context.Context, job *protect.Job, why error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Minute)
	defer cancel()
	cfg, err := site.LoadConfig(job.Options.Config)
	if err != nil || !slices.ContainsFunc(cfg.Pairs, func(p config.Pair) bool {
		return p.Name == job.Name && slices.Equal(p.Network.HardwareAddr(), job.Machine.Cards[0].MAC)
	}) {
		return errors.Join(why, err) // the name may be another VM's by now
	}
	job.Reporter.ShowStep("back", "colod deletes the new VM")
	_, err = c.client().Do(ctx, job.Name, pair.OpDelete, api.OpRequest{Grace: "0s"})
	if err == nil {
		_, err = c.client().ChangeSite(ctx, api.SiteChange{Pair: job.Name, Remove: true, Images: true})
	}
	if err != nil {
		return fmt.Errorf("%w; the VM is still there (%w): run colod delete %s --disks", why, err, job.Name)
	}
	return fmt.Errorf("%w; nothing is left of the VM", why)
}
