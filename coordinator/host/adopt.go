package host

// This file has the host's part in adopting a VM that another program has started: it inspects the
// QEMU, claims it, and puts colod's network path on its tap. The network path is the set of devices
// and filters between the VM's tap and its bridge (package netfilter).

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/platform"
	"colod/internal/hardware"
	"colod/netfilter"
	"colod/qmp"
)

// TakePath opens the network path on the tap of a VM that already runs.
func (h *Host) TakePath(p *config.Pair) (platform.Path, error) {
	c := h.pathConfig(p)
	c.Running, c.FromBridge = true, true
	return openPath(c)
}

// CleanPaths removes what ended processes have left of the VM's network paths.
func (h *Host) CleanPaths(p *config.Pair) error {
	_, err := netfilter.Clean(filepath.Join(h.runDir, "netfilter"), p.Name)
	return err
}

// ClaimQEMU registers a running QEMU in the run directory dir, so that colod manages it from now on.
func (h *Host) ClaimQEMU(ctx context.Context, dir string, f qmp.Foreign) (platform.QEMU, error) {
	qemu, err := qmp.Claim(ctx, dir, f)
	if err != nil {
		return nil, err
	}
	return newHostQEMU(ctx, qemu), nil
}

// vmPorts reads the VLANs and the isolation of the VM's taps on their bridges.
func vmPorts(taps []string) (map[string]*machine.Port, error) {
	all := map[string]*machine.Port{}
	for _, tap := range taps {
		p, err := netfilter.PortOf(tap)
		if err != nil {
			return nil, err
		}
		if p == nil {
			continue
		}
		out := &machine.Port{Isolated: p.Isolated}
		for _, v := range p.VLANs {
			out.VLAN = append(out.VLAN, config.VLANRange(v))
		}
		all[tap] = out
	}
	return all, nil
}

// InspectQEMU inspects the QEMU behind a monitor socket. It also returns the machine that the VM's
// configuration produces, for [machine.Compare].
func (h *Host) InspectQEMU(ctx context.Context, p *config.Pair, monitor string) (*machine.Running, *qmp.Machine, error) {
	accel, err := h.accel.choose(ctx, &p.VM)
	if err != nil {
		return nil, nil, err
	}
	qemu, err := qmp.Adopt(ctx, monitor)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: the socket must be one on which QEMU itself listens (-qmp unix:PATH,server=on,wait=off), and nobody else may be connected", err)
	}
	defer qemu.Close()
	got, err := machine.Inspect(ctx, qemu)
	if err != nil {
		return nil, nil, err
	}
	if got.Ports, err = vmPorts(got.Process.Taps); err != nil {
		return nil, nil, err
	}
	got.Variables = machine.Variables(p, h.stateDir)
	p = new(*p)
	p.VM.Traits = hardware.ReadTraits(got.Process.Args) // as the secondary will have them
	cfg := machine.QEMUConfig(p, os.TempDir(), accel)
	if cfg.Firmware, err = machine.FindFirmware(p, h.stateDir); err != nil {
		return nil, nil, err
	}
	cfg.Tap = ""
	cfg.Args = append(machine.NICArgs(p), append(machine.Disks(p, h.stateDir).Args(false), cfg.Args...)...)
	want, err := qmp.Expect(ctx, cfg)
	return got, want, err
}
