package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/internal/util/atomicfile"
	"colod/internal/util/termsafe"
)

// This file has colod snapshot clone, which copies a snapshot into image files. colod clone, which
// makes a new VM, is in clone_vm.go.

func (c snapshotCommands) cloneCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "clone VM NAME FILE",
		Short: "Copy a snapshot of a VM's disks into a file",
		Long: `Clone writes the disks of a snapshot into images that other VMs can use, for example with
colod lab up --image. The VM is not touched.

FILE is written on the host where the command runs, with your rights. Either host will do. If the VM
has several disks, FILE is a directory, and the images are VM-disk0, VM-disk1 and so on.

The images are qcow2 files. Disks that a rollback has replaced have the format of the VM's disk.
Ctrl-C ends the command, and leaves nothing behind.`,
		Example: "  colod snapshot clone web1 before-update web1.qcow2\n  colod lab up --image web1.qcow2 --memory 2G",
		Args:    rangeArgs(3, 3),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, stop := untilHangup(cmd.Context())
			defer stop()
			return c.clone(ctx, args[0], args[1], args[2])
		},
	}
	c.socketFlag(cmd)
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) == 2 {
			return nil, cobra.ShellCompDirectiveDefault
		}
		return c.snapshotNames(cmd, args, begun)
	}
	return cmd
}

// cloned is one image that clone has written.
type cloned struct {
	Disk   int    `json:"disk"`
	Path   string `json:"path"`
	Format string `json:"format"`
	Size   int64  `json:"size"` // the size that a VM sees, in bytes
}

func (c snapshotCommands) clone(ctx context.Context, vm, name, to string) error {
	s, err := c.findSnapshot(ctx, vm, name)
	if err != nil {
		return err
	}
	st, err := os.Stat(to)
	into := err == nil && st.IsDir()
	if !into && len(s.Disks) != 1 {
		return usageError(fmt.Errorf("the VM has %d disks: name a directory that exists", len(s.Disks)))
	}
	var all []cloned
	for _, d := range s.Disks {
		path := to
		if into {
			path = filepath.Join(to, fmt.Sprintf("%s-disk%d.%s", vm, d.Disk, d.Format))
		}
		if err := c.cloneDisk(ctx, vm, name, d, path); err != nil {
			if errors.Is(err, context.Canceled) {
				err = errors.New("interrupted")
			}
			for _, done := range all {
				os.Remove(done.Path)
			}
			return client.MarkUnreachable(fmt.Errorf("copy disk %d of snapshot %s: %w", d.Disk, name, err))
		}
		all = append(all, cloned{d.Disk, path, d.Format, d.Size})
	}
	if c.json {
		c.printJSON(all)
		return nil
	}
	for _, f := range all {
		at := s.Time.Local().Format("2006-01-02 15:04:05")
		fmt.Fprintf(c.out, "%s: disk %d as of %s, %s\n", termsafe.Line(f.Path), f.Disk, at, safe(f.Format))
	}
	return nil
}

// cloneDisk writes one image. It gets its name when it is complete, and replaces nothing.
func (c snapshotCommands) cloneDisk(ctx context.Context, vm, name string, d api.SnapshotDisk, path string) (err error) {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(err, fmt.Errorf("%s exists: choose another name", path))
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".part-*") // nobody else reads a VM's disk
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	err = c.client().ReadSnapshot(ctx, vm, name, d, f)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}
