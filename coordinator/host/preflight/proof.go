package preflight

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"colod/qmp"
	"colod/qmp/disk"
)

// This file proves that a QEMU binary supports COLO, by running a copy, checkpoints and a takeover
// with two small QEMUs.

const (
	// proofTimeout is for a host under load. The proof takes less than a second on an idle one.
	proofTimeout = time.Minute
	proofBlock   = 64 << 10
	proofBlocks  = 16
)

// proofQEMU is one of the two QEMUs of the proof.
type proofQEMU struct {
	*qmp.QEMU
	role   string
	dir    string
	layout *disk.Layout
	drive  string // the block node that a VM's disk device would use
}

// Run is QEMU's monitor for package disk, which moves the VM's disk device between block nodes. The
// emulated machine has no bus for a device, so Run only notes the block node.
func (v *proofQEMU) Run(ctx context.Context, command string, args, result any) error {
	var qom struct{ Property, Value string }
	if text, err := json.Marshal(args); err == nil && json.Unmarshal(text, &qom) == nil && qom.Property == "drive" {
		if node, ok := result.(*string); ok {
			*node = v.drive
		} else {
			v.drive = qom.Value
		}
		return nil
	}
	return v.Monitor().Run(ctx, command, args, result)
}

// ProveCOLO takes two QEMUs through the life of a protected VM, with the daemon's procedures: the
// first copy, checkpoints, the loss of the primary and the takeover.
//
// The QEMUs have no processors. So the result does not depend on KVM, and they do not meet the
// deadlock that QEMU has in checkpoints of emulated processors.
func ProveCOLO(ctx context.Context, binary string, withDisk bool) error {
	ctx, cancel := context.WithTimeout(ctx, proofTimeout)
	defer cancel()
	dir, err := os.MkdirTemp("", "colod-proof-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	primary := &proofQEMU{role: "primary", dir: filepath.Join(dir, "a")}
	secondary := &proofQEMU{role: "secondary", dir: filepath.Join(dir, "b")}
	for _, v := range []*proofQEMU{secondary, primary} {
		stop, err := v.launch(ctx, binary, secondary.dir, withDisk, v == secondary)
		if err != nil {
			return fmt.Errorf("start the %s: %w", v.role, err)
		}
		defer stop()
	}
	if err := protect(ctx, primary, secondary); err != nil {
		return addLogTail(addLogTail(err, primary), secondary)
	}
	return addLogTail(takeOver(ctx, primary, secondary), secondary)
}

func (v *proofQEMU) launch(ctx context.Context, binary, sockets string, withDisk, incoming bool) (stop func(), err error) {
	v.layout, v.drive = &disk.Layout{Dir: v.dir}, disk.Name(0)
	if err := os.Mkdir(v.dir, 0o700); err != nil {
		return nil, err
	}
	if withDisk {
		d := disk.Disk{Path: filepath.Join(v.dir, "disk"), Format: disk.Raw, Size: proofBlocks * proofBlock, Kind: disk.Replicated}
		if err := os.WriteFile(d.Path, make([]byte, d.Size), 0o600); err != nil {
			return nil, err
		}
		v.layout.Disks = []disk.Disk{d}
	}
	var args []string
	for all := v.layout.Args(incoming); len(all) > 0; all = all[2:] {
		if all[0] != "-device" { // the emulated machine has no bus
			args = append(args, all[:2]...)
		}
	}
	if incoming {
		if err := v.layout.MakeOverlays(ctx); err != nil {
			return nil, err
		}
		args = append(args, "-incoming", "defer")
	}
	v.QEMU, stop, err = qmp.LaunchBare(ctx, binary, v.dir, sockets, args...)
	return stop, err
}

// Blocks of the disk, by when and where they are written. Each is filled with its number.
const (
	beforeCopy       = 1 + iota // by the primary
	beforeCheckpoint            // by the primary
	afterCheckpoint             // by the primary: the takeover has to undo it
	bySecondary                 // after the last checkpoint: the takeover has to keep it
)

// protect copies the primary to the secondary, and takes checkpoints. It leaves each QEMU with a
// write that the other QEMU lacks.
func protect(ctx context.Context, primary, secondary *proofQEMU) error {
	nbd, state := filepath.Join(secondary.dir, "nbd"), filepath.Join(secondary.dir, "state")
	if err := primary.write(ctx, beforeCopy); err != nil {
		return err
	}
	if err := secondary.layout.Export(ctx, secondary, nbd); err != nil {
		return err
	}
	if _, err := primary.layout.Start(ctx, primary, disk.Sync{Sock: nbd, Session: "proof"}); err != nil {
		return err
	}
	if err := secondary.PrepareSecondary(ctx, state); err != nil {
		return err
	}
	if _, err := primary.StartColo(ctx, state); err != nil {
		if broken := new(qmp.ColoBrokenError); errors.As(err, &broken) {
			return errors.New(broken.Seen) // the error's own text mentions a VM, and there is none
		}
		return err
	}
	for _, block := range []int{beforeCheckpoint, afterCheckpoint} {
		if _, err := primary.Checkpoint(ctx); err != nil {
			return err
		}
		if err := primary.write(ctx, block); err != nil {
			return err
		}
	}
	return secondary.write(ctx, bySecondary)
}

// takeOver kills the primary, and checks the disk with which the secondary continues.
func takeOver(ctx context.Context, primary, secondary *proofQEMU) error {
	if err := primary.Kill(ctx); err != nil {
		return err
	}
	layout := secondary.layout
	if err := layout.StopExport(ctx, secondary); err != nil {
		return err
	}
	if err := layout.Flush(ctx, secondary); err != nil {
		return err
	}
	if _, err := secondary.LostHeartbeat(ctx); err != nil || layout.Empty() {
		return err
	}
	if err := layout.AwaitCommit(ctx, secondary); err != nil {
		return err
	}
	image, err := os.ReadFile(layout.Disks[0].Path)
	if err != nil {
		return err
	}
	want := make([]byte, proofBlocks*proofBlock)
	for _, block := range []int{beforeCopy, beforeCheckpoint, bySecondary} {
		copy(want[block*proofBlock:], bytes.Repeat([]byte{byte(block)}, proofBlock))
	}
	if !bytes.Equal(image, want) {
		return errors.New("after the takeover, the disk does not hold what was written to it")
	}
	return nil
}

// write fills a block of the disk, through the block node that a VM's disk device would use.
func (v *proofQEMU) write(ctx context.Context, block int) error {
	if v.layout.Empty() {
		return nil
	}
	line := fmt.Sprintf(`qemu-io %s "write -q -P %d %d %d"`, v.drive, block, block*proofBlock, proofBlock)
	var complaint string
	if err := v.Monitor().Run(ctx, "human-monitor-command", map[string]string{"command-line": line}, &complaint); err != nil {
		return fmt.Errorf("write to the disk of the %s: %w", v.role, err)
	}
	if complaint != "" {
		return fmt.Errorf("write to the disk of the %s: %q", v.role, complaint)
	}
	return nil
}

// addLogTail adds the end of a QEMU's log to an error. When one QEMU fails, the other QEMU only
// reports a closed connection.
func addLogTail(err error, v *proofQEMU) error {
	if err == nil {
		return nil
	}
	if said := v.LogTail(); said != "" {
		return fmt.Errorf("%w; the %s reported: %s", err, v.role, said)
	}
	return err
}
