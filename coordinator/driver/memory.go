package driver

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/preflight"
	"colod/coordinator/pair"
	"colod/coordinator/site/placement"
)

// This file describes a running VM, so that another QEMU can be launched to continue from its
// memory. That QEMU must emulate the same machine. A secondary needs such a description, and so
// does a VM that resumes from the memory of a snapshot. Both use pair.Prepare for it.
//
// A fingerprint is a short form of the hardware that the VM sees, by which two descriptions are
// compared (d.sizes). Tunnels says that the network card offers the segmentation of tunnelled
// packets. pair.Prepare (message.go there) explains the other fields.

// savedVM is a snapshot's description of the VM whose memory the snapshot holds.
type savedVM struct {
	pair.Prepare
	Needs placement.Needs `json:"needs"`
}

// describe writes into p what a QEMU needs in order to continue from the running VM's memory.
func (d *Driver) describe(p *pair.Prepare, h *qemuHandle) {
	var cds machine.OpenCDs
	if h != nil {
		cds = h.cds
		p.NoTunnels, p.Traits = !h.Tunnels(), readTraits(h)
		p.Machine, p.CPU, p.Accel = h.machine, describeCPU(h.processor), h.processor.Accel
		p.Vendor, p.MTUs = h.processor.Vendor, listMTUs(d.cfg, p.Traits)
	}
	cds.Describe(d.cfg, p)
	p.Data, p.Variables = preflight.MeasureData(d.cfg, d.stateDir), machine.VariablesSize(d.cfg, d.stateDir)
	d.sizes.Propose(p, h.sizeOr(d.sizes))
}

// describeForSnapshot returns the description that a snapshot stores together with the VM's memory.
func (d *Driver) describeForSnapshot() (json.RawMessage, error) {
	h := d.qemu.Load()
	if h == nil {
		return nil, errors.New("the VM does not run here")
	}
	if why := explainNoCopy(h.QEMU, d.cfg); why != "" {
		return nil, errors.New(why)
	}
	s := savedVM{Fingerprint: d.sizes.Fingerprint(), Needs: needs(d.Config(), d.domain, h, h.size())}
	d.describe(&s.Prepare, h)
	return json.Marshal(s)
}

// model describes the machine that a new QEMU has to emulate.
type model struct {
	asked pair.Prepare // the description from the primary's host, or from the snapshot
	size  machine.Size
	sizes []int64 // of the VM's disks, in bytes, if they are not those configured here
	state string  // the file with the VM's memory; "" if the memory comes from the other host
}

// withMachine returns a copy of the VM's configuration that has the model's machine.
func (m *model) withMachine(cfg *config.Pair) *config.Pair {
	p := machine.WithSize(cfg, m.size)
	p.VM.Tunnels, p.VM.Traits = !m.asked.NoTunnels, m.asked.Traits
	if m.asked.Machine != "" {
		kind, _, _ := strings.Cut(p.VM.Machine, ",")
		p.VM.Machine = m.asked.Machine + strings.TrimPrefix(p.VM.Machine, kind)
	}
	p.VM.Variables, p.VM.RunsOn, p.VM.CPU = m.asked.Variables, m.asked.Accel, cmp.Or(m.asked.CPU, p.VM.CPU)
	p.VM.State = m.state
	if m.sizes != nil {
		p.Disks = machine.Resized(p, m.sizes).Disks
	}
	return p
}

// checkSavedVM returns an error if this host cannot resume the VM that a snapshot describes.
func (d *Driver) checkSavedVM(raw json.RawMessage) error {
	_, err := d.readModel(raw)
	return err
}

// readModel decodes a snapshot's description of the VM, and checks that this host can run it.
func (d *Driver) readModel(raw json.RawMessage) (*model, error) {
	var s savedVM
	if err := json.Unmarshal(raw, &s); err != nil {
		return nil, fmt.Errorf("read the snapshot's description of the VM: %w", err)
	}
	m := &model{size: machine.SizeOf(d.sizes.Asked(&s.Prepare)), asked: s.Prepare}
	m.sizes = d.sizes.Agree(&s.Prepare)
	// Agree has put this host's fingerprint into s if the two machines differ only in their sizes.
	if s.Fingerprint != d.sizes.Fingerprint() {
		return nil, errors.New("the VM's configuration describes a different machine than the snapshot does")
	}
	if why := machine.OtherCDROM(d.cfg, &s.Prepare, d.host, "of the snapshot"); why != "" {
		return nil, errors.New(why)
	}
	own := d.network.Own()
	// The VM has run here until now, so maintenance and free memory do not count.
	own.Maintenance, own.MemFree = "", placement.SecondaryMemory(0)
	n := s.Needs
	n.Memory, n.SMP, n.Listed, n.Env, n.File = 0, 0, nil, nil, ""
	if no := placement.Check(n, own); len(no) > 0 {
		return nil, fmt.Errorf("host %s: %s", d.host, strings.Join(no, "; "))
	}
	return m, nil
}

// findSavedModel returns the model of the snapshot from whose memory the VM resumes if it is
// launched now. It returns nil if the VM boots.
func (d *Driver) findSavedModel() *model {
	// GoesOn returns the snapshot's description of the VM, and the file with its memory.
	raw, file := d.disks.GoesOn()
	if raw == nil {
		return nil
	}
	m, err := d.readModel(raw)
	if err != nil {
		d.disks.Boots(err) // notes why the VM boots instead
		return nil
	}
	m.state = file
	return m
}

// readTime is how long QEMU may take to read so many bytes of saved memory. It allows for a slow
// disk, of 20 MiB/s.
func readTime(bytes int64) time.Duration { return time.Duration(bytes>>20) * time.Second / 20 }
