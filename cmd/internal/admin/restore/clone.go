package restore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"uuid"

	"colod/cmd/internal/admin/backup"
	"colod/cmd/internal/admin/cloudinit"
	"colod/cmd/internal/admin/protect"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/config"
	"colod/internal/exitcode"
	"colod/internal/util/lazyre"
	"colod/internal/util/usertext"
)

// This file clones a VM. That is a restore under a new name, from a backup that is read straight
// from the original. The clone also gets its own MAC addresses and UUID.

// Clone is what colod clone answers with --json.
type Clone struct {
	VM     string    `json:"pair"`
	Source string    `json:"source"`
	Time   time.Time `json:"time"`   // of the disks' content
	Config string    `json:"config"` // the entry, as in colod.yaml
	Notes  []string  `json:"notes"`
}

// Clone makes the job's VM from the present state of the VM source. It calls neither ConfirmPlan nor
// ShowOutcome.
func (r *Job) Clone(ctx context.Context, source string) (*Clone, error) {
	n := &newVM{Job: r, hosts: &protect.Installer{Options: &r.o.Options, Reporter: r.user}, isClone: true}
	if err := n.checkCloneNames(ctx, source); err != nil {
		return nil, unchanged(err)
	}
	isInstalling := false
	err := backup.ReadLive(ctx, r.o.Daemon.NewClient(), source, r.o.To, func(b *backup.Backup, s *api.BackupSnapshot) error {
		r.Backup, n.cds = b, b.Machine.CDROMs
		if !s.Frozen && s.Stopped == "" {
			r.note("the disks are as after a power failure, because they were not frozen: %s", s.Note)
		}
		if err := n.prepareClone(ctx); err != nil {
			return err
		}
		isInstalling = true
		return n.install(ctx)
	})
	if err != nil && !isInstalling {
		err = unchanged(err)
	}
	if err != nil {
		return nil, err
	}
	if err = n.hosts.AwaitVM(ctx, time.Time{}); err == nil && n.vmConfig.AutoProtect {
		err = r.user.AwaitProtection(ctx, n.hosts)
	}
	if ctx.Err() != nil {
		err = exitcode.ErrInterrupted
	}
	if err != nil {
		return nil, fmt.Errorf("%w; the clone's disks are complete: colod status %s shows it, and colod delete %[2]s --disks removes it", err, r.VM)
	}
	return &Clone{VM: r.VM, Source: source, Time: r.Backup.Time, Config: r.Config, Notes: r.Notes}, nil
}

// checkCloneNames finds the usual mistakes before the original's file systems are frozen.
func (n *newVM) checkCloneNames(ctx context.Context, source string) error {
	if _, err := n.o.Daemon.FindVMStatus(ctx, source); err != nil {
		return err
	}
	switch _, err := n.o.Daemon.FindVMStatus(ctx, n.VM); {
	case err == nil:
		return exitcode.UsageError(fmt.Errorf("there is a VM %s already: choose another name", n.VM))
	case !errors.As(err, new(client.UnknownVMError)):
		return err
	}
	_, _, err := n.hosts.FindHosts(ctx)
	return err
}

// prepareClone makes the clone's entry, has both hosts try it, and notes what is left to do.
func (n *newVM) prepareClone(ctx context.Context) error {
	original, err := config.CheckPair("the description of "+n.Backup.VM, []byte(n.Backup.Machine.Config))
	if err != nil {
		return err
	}
	if err := n.describe(ctx); err != nil {
		return err
	}
	note, err := explainCloneNetwork(original, n.vmConfig, n.Backup.Machine.CDROMs)
	if err != nil {
		return err
	}
	n.Notes = append(n.Notes, note)
	return n.checkHosts(ctx)
}

// explainCloneNetwork says what the administrator must know of a clone's network. It refuses a clone
// that would take the original's IP address, as far as the original's CD images show that.
func explainCloneNetwork(original, clone *config.Pair, cds map[string][]byte) (note string, err error) {
	inherited := "the host name, the machine ID, the ssh host keys and any fixed IP address of " + original.Name
	if isCutOff(clone.Cards()) {
		connect := "colod set " + clone.Name
		for i, card := range original.Cards() {
			connect += fmt.Sprintf(" %s.bridge=%s", clone.CardKey(i), card.Bridge)
			if len(card.VLAN) > 0 {
				connect += fmt.Sprintf(" '%s.vlan=%s'", clone.CardKey(i), card.VLAN)
			}
		}
		return fmt.Sprintf("%s has no network, because its disks have %s. Change them with colod exec or colod console, and then run: %s --restart",
			clone.Name, inherited, connect), nil
	}
	for _, cd := range cds {
		if fixed := cloudinit.ReadAddresses(bytes.NewReader(cd)); len(fixed) > 0 && slices.Contains(clone.Bridges(), original.Cards()[0].Bridge) {
			return "", exitcode.UsageError(fmt.Errorf("the clone would take the address %s from %s: leave out --bridge, and change the address in the clone first",
				fixed[0], original.Name))
		}
	}
	return fmt.Sprintf("the disks of %s have %s", clone.Name, inherited), nil
}

// cloneReserve is what a clone leaves free on each host. The images of running VMs grow there, and
// a VM is paused when its image cannot grow.
const cloneReserve = 1 << 30

// refuseClone returns the obstacles that the hosts have found, or else a lack of cloneReserve. left
// is what remains free on the fuller host.
func refuseClone(problems []string, left int64) error {
	if len(problems) > 0 {
		return errors.New(strings.Join(problems, "; "))
	}
	if left < cloneReserve {
		return fmt.Errorf("the clone would leave only %s for the images of the other VMs to grow: make room on both hosts, or name another directory with --to",
			usertext.FormatSize(uint64(left)))
	}
	return nil
}

var smbiosUUID = lazyre.New(`((?:^|,)uuid=)[^,]*`)

// renewUUID returns QEMU's arguments with a new UUID wherever they have one.
func renewUUID(args []string) []string {
	id, args := uuid.NewV4().String(), slices.Clone(args)
	for i := 1; i < len(args); i++ {
		switch args[i-1] {
		case "-uuid", "--uuid":
			args[i] = id
		case "-smbios", "--smbios":
			args[i] = smbiosUUID().ReplaceAllString(args[i], "${1}"+id)
		}
	}
	return args
}
