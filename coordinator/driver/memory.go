package driver

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/guest"
	"colod/coordinator/pair"
	"colod/coordinator/placement"
	"colod/internal/site/preflight"
)

// A VM that is to go on with a guest's memory must be like the one that the memory is of, as a secondary must be. So it is described in the same way.

// savedGuest is what a snapshot says of the VM whose memory it has.
type savedGuest struct {
	pair.Prepare
	Needs placement.Needs `json:"needs"`
}

// describe says what the copy of a running guest has to be like.
func (d *Driver) describe(p *pair.Prepare, h *vmHandle) {
	if h != nil {
		p.NoTunnels, p.Traits = !h.Tunnels(), readTraits(h)
		p.Machine, p.CPU, p.Accel = h.machine, describeCPU(h.processor), h.processor.Accel
		p.Vendor, p.MTUs = h.processor.Vendor, listMTUs(d.cfg, p.Traits)
	}
	p.CDROMs, p.Data = guest.CDROMSizes(d.cfg), preflight.MeasureData(d.cfg, d.stateDir)
	p.Variables = guest.VariablesSize(d.cfg, d.stateDir)
	d.sizes.Propose(p, h.sizeOr(d.sizes))
}

// guestNow describes the VM for whoever saves its memory.
func (d *Driver) guestNow() (json.RawMessage, error) {
	h := d.vm.Load()
	if h == nil {
		return nil, errors.New("the VM does not run here")
	}
	if why := mayCopy(h.VM, d.cfg); why != "" {
		return nil, errors.New(why)
	}
	s := savedGuest{Prepare: pair.Prepare{Guest: d.sizes.Fingerprint()}, Needs: needs(d.Config(), d.domain, h, h.size())}
	d.describe(&s.Prepare, h)
	return json.Marshal(s)
}

// model is a VM that a new one has to be like.
type model struct {
	asked pair.Prepare // what its node says of it
	size  guest.Size
	sizes []int64 // of the guest's disks, in bytes, if they are not those configured here
	state string  // file with the memory that the guest goes on with; "": it comes from the other node
}

// pair is the pair's configuration with the model's machine.
func (m *model) pair(cfg *config.Pair) *config.Pair {
	p := guest.WithSize(cfg, m.size)
	p.VM.Tunnels, p.VM.Traits = !m.asked.NoTunnels, m.asked.Traits
	if m.asked.Machine != "" {
		kind, _, _ := strings.Cut(p.VM.Machine, ",")
		p.VM.Machine = m.asked.Machine + strings.TrimPrefix(p.VM.Machine, kind)
	}
	p.VM.Variables, p.VM.RunsOn, p.VM.CPU = m.asked.Variables, m.asked.Accel, cmp.Or(m.asked.CPU, p.VM.CPU)
	p.VM.State = m.state
	if m.sizes != nil {
		p.Disks = guest.Resized(p, m.sizes).Disks
	}
	return p
}

// fits says why this node cannot run a VM that goes on with the memory of such a guest.
func (d *Driver) fits(raw json.RawMessage) error {
	_, err := d.readModel(raw)
	return err
}

func (d *Driver) readModel(raw json.RawMessage) (*model, error) {
	var s savedGuest
	if err := json.Unmarshal(raw, &s); err != nil {
		return nil, fmt.Errorf("read the snapshot's description of the VM: %w", err)
	}
	m := &model{size: guest.SizeOf(d.sizes.Asked(&s.Prepare)), asked: s.Prepare}
	m.sizes = d.sizes.Agree(&s.Prepare)
	if s.Guest != d.sizes.Fingerprint() {
		return nil, errors.New("the VM's configuration describes a different machine than the snapshot does")
	}
	if why := guest.OtherCDROM(d.cfg, s.CDROMs, d.node, "of the snapshot"); why != "" {
		return nil, errors.New(why)
	}
	own := d.network.Own()
	own.Maintenance, own.MemFree = "", placement.SecondaryMemory(0) // the guest has run here until now
	n := s.Needs
	n.Memory, n.SMP, n.Listed, n.Env, n.File = 0, 0, nil, nil, ""
	if no := placement.Check(n, own); len(no) > 0 {
		return nil, fmt.Errorf("host %s: %s", d.node, strings.Join(no, "; "))
	}
	return m, nil
}

// goesOn is the VM whose memory the guest goes on with when it is launched now; nil: it boots.
func (d *Driver) goesOn() *model {
	raw, file := d.disks.GoesOn()
	if raw == nil {
		return nil
	}
	m, err := d.readModel(raw)
	if err != nil {
		d.disks.Boots(err)
		return nil
	}
	m.state = file
	return m
}

// readTime is what a VM gets to read its guest's memory from a slow disk.
func readTime(bytes int64) time.Duration { return time.Duration(bytes>>20) * time.Second / 20 }
