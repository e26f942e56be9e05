package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/vmimport"
	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver/storage"
	"colod/coordinator/host/machine"
	"colod/coordinator/site"
	"colod/internal/util/atomicfile"
	"colod/internal/util/termsafe"
)

func (c *cli) exportCommand() *cobra.Command {
	var file, to string
	var force bool
	cmd := &cobra.Command{
		Use:   "export VM",
		Short: "Move a VM to libvirt: write its disk images and a domain",
		Long: `Export copies the VM's disks, and writes a domain for virsh define. The VM must be shut down
(colod shutdown VM). Run it on the host that ran the VM last, because its disks are the newest. Export
asks the witness which host that is. The VM and its images stay as they are.`,
		Example: `  colod shutdown web1
  colod export web1 --to /srv/vm
  virsh define /srv/vm/web1.xml`,
		Args: rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, stop := untilHangup(cmd.Context())
			defer stop()
			err := c.exportVM(ctx, args[0], file, to, force)
			if err != nil && ctx.Err() != nil {
				return fmt.Errorf("%s %s: interrupted; nothing is left of the copies", cmd.Name(), args[0])
			}
			return err
		},
	}
	f := cmd.Flags()
	f.StringVar(&file, "config", defaultConfig, "configuration file that describes the VM")
	f.StringVar(&to, "to", ".", "directory for the images and the domain")
	f.BoolVar(&force, "force", false, "export this host's disks although they may be out of date or damaged")
	return cmd
}

func (c *cli) exportVM(ctx context.Context, name, file, to string, force bool) error {
	cfg, err := site.LoadConfig(file)
	if err != nil {
		return usageError(err)
	}
	var p *config.Pair
	for i := range cfg.Pairs {
		if cfg.Pairs[i].Name == name {
			p = &cfg.Pairs[i]
		}
	}
	if p == nil {
		return usageError(fmt.Errorf("export: %s describes no VM %q; export reads the images of this host, so run it on a host that colod list names for the VM", file, name))
	}
	dir, err := filepath.Abs(to)
	if err != nil {
		return err
	}
	domain := filepath.Join(dir, name+".xml")
	switch _, err := os.Lstat(domain); {
	case err == nil:
		return fmt.Errorf("export %s: %s exists already: choose another directory (--to)", name, domain)
	case errors.Is(err, syscall.ENOTDIR):
		return usageError(fmt.Errorf("export %s: --to %s is a file: name a directory", name, to))
	case !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("export %s: %w", name, err)
	}
	m := &vmimport.Machine{Name: name}
	for i, d := range p.Disks {
		m.Disks = append(m.Disks, vmimport.Disk{Source: d.Path, Format: d.Format, Target: fmt.Sprintf("vd%c", 'a'+rune(i))})
	}
	for i, path := range p.CDROMs {
		m.CDROMs = append(m.CDROMs, vmimport.Disk{Source: path, Format: "raw", Target: fmt.Sprint(i)})
	}
	firmware, err := machine.FindFirmware(p, cfg.StateDir)
	if err != nil {
		return fmt.Errorf("export %s: %w", name, err)
	}
	if path := machine.Variables(p, cfg.StateDir); path != "" {
		m.UEFI, m.NVRAM = true, []vmimport.Disk{{Source: path, Format: "raw"}}
	}
	if err := vmimport.Newest(cfg.StateDir, p); err != nil {
		return fmt.Errorf("export %s: %w", name, err)
	}
	var doubt error
	if len(p.Disks) > 0 {
		doubt = vmimport.ConfirmNewest(ctx, cfg, name)
	}
	for _, item := range storage.ListInventory(machine.Disks(p, cfg.StateDir), cfg.Node) {
		if item.Kind == api.KeptDiffering {
			doubt = cmp.Or(doubt, fmt.Errorf("%s may be damaged: %s; see colod status %s", item.Path, item.Reason, name))
		} else {
			m.Differs = append(m.Differs, fmt.Sprintf("%s is not exported, and only this host may have it: %s", item.Path, item.Reason))
		}
	}
	if doubt != nil && !force {
		return fmt.Errorf("export %s: %w. To export these disks anyway, add --force", name, doubt)
	} else if doubt != nil {
		m.Differs = append(m.Differs, doubt.Error())
	}
	if err := m.Fill(ctx, dir); err != nil {
		return fmt.Errorf("export %s: %w", name, err)
	}
	for _, d := range append(m.Differs, vmimport.NotInDomain(p)...) {
		fmt.Fprintln(c.err, "note: "+termsafe.Line(d))
	}
	paths, cdroms := pathsOf(m.Disks), pathsOf(m.CDROMs)
	if firmware != nil {
		firmware.Variables = strings.Join(pathsOf(m.NVRAM), "") // one or none
	}
	text, err := vmimport.ToDomain(machine.AsStarted(p, cfg.StateDir), paths, cdroms, firmware)
	if err != nil {
		return fmt.Errorf("export %s: %w", name, err)
	}
	bar := newProgress(c.err)
	err = m.CopyDisks(ctx, func(d vmimport.Disk, share float64) { bar.show(d.Doing+" "+d.Title(), share, d.Size) })
	bar.end()
	if err == nil && len(p.Disks) > 0 && !force { // another host may have started the VM during the copy
		if err = vmimport.ConfirmNewest(ctx, cfg, name); err != nil {
			err = errors.Join(err, m.Forget())
		}
	}
	if err == nil {
		if err = writeNew(domain, text); err != nil {
			err = errors.Join(err, m.Forget())
		}
	}
	if err != nil {
		return fmt.Errorf("export %s: %w", name, err)
	}
	if c.json {
		c.printJSON(map[string]any{"pair": name, "domain": domain, "disks": paths, "cdroms": cdroms})
		return nil
	}
	fmt.Fprintf(c.out, "%s\n", domain)
	if doubt != nil {
		fmt.Fprintf(c.err, "next: virsh define %s; keep the other host's images until you have checked the VM's data, and make sure that no host runs %s\n", domain, name)
		return nil
	}
	fmt.Fprintf(c.err, "next: virsh define %s; also run colod delete %s, so that colod does not start the VM again\n", domain, name)
	return nil
}

// writeNew writes the domain into a file that is not there yet. It may hold passwords, as in a
// command line.
func writeNew(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}

func pathsOf(disks []vmimport.Disk) []string {
	paths := []string{}
	for _, d := range disks {
		paths = append(paths, d.Path)
	}
	return paths
}
