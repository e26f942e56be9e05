package backup

import (
	"context"
	"fmt"
	"os"

	"colod/cmd/internal/admin/vmimport"
	"colod/coordinator/api"
)

// ReadLive calls use with a backup that is stored nowhere: [Disk.Unpack] reads a snapshot of the VM
// itself, which ends when use returns. dir is the directory into which the disks will be unpacked.
func ReadLive(ctx context.Context, c *api.Client, vm, dir string, use func(*Backup, *api.BackupSnapshot) error) error {
	var failure error
	err := c.Backup(ctx, vm, api.BackupRequest{}, func(ctx context.Context, s *api.BackupSnapshot) (err error) {
		b := &Backup{VM: s.Pair, Time: s.Time}
		if b.Machine, err = c.BackupMachine(ctx, s); err != nil {
			return err
		}
		socket, stop, err := serve(ctx, c, s, new(pace))
		if err != nil {
			return err
		}
		defer stop()
		for _, d := range s.Disks {
			url := fmt.Sprintf("nbd+unix:///%s?socket=%s", d.Export, socket)
			need, _, err := vmimport.Room(ctx, "raw", url, dir)
			if err != nil {
				return fmt.Errorf("measure disk %d: %w", d.Disk, err)
			}
			disk := &Disk{Disk: d.Disk, Path: fmt.Sprintf("disk %d of %s", d.Disk, vm), Size: d.Size, Bytes: need}
			disk.copyLive = func(f *os.File, progress func(done int64)) error {
				// The copy and the comparison each count as one half.
				report := func(phase string, halves float64) func(float64) {
					tell := new(Options).teller(ctx, c, s, d, f.Name(), phase)
					return func(share float64) {
						tell(share)
						progress(int64((halves + share) * float64(d.Size) / 2))
					}
				}
				err := vmimport.WorkOn(ctx, f, nil, report(api.BackupCopying, 0), "convert", "-p", "-f", "raw", "-O", "qcow2", url, vmimport.Output)
				if err != nil {
					return fmt.Errorf("copy %s to %s: %w", disk.Path, f.Name(), err)
				}
				return check(ctx, f, url, f.Name(), nil, report(api.BackupChecking, 1))
			}
			b.Disks = append(b.Disks, disk)
		}
		failure = use(b, s)
		return failure
	})
	switch {
	case failure == nil || failure == err:
		return err
	case ctx.Err() != nil:
		return failure
	}
	return fmt.Errorf("%w (%w)", failure, err) // err says why the snapshot has ended
}
