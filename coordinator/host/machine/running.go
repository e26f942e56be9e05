package machine

import (
	"cmp"
	"context"

	"colod/coordinator/config"
	"colod/qmp"
)

// This file reads the hardware and the state of a QEMU that another program has started. compare.go
// checks the result against the VM's configuration before colod adopts the VM.

// Inspect asks a running QEMU for all that [Compare] needs, except the fields Ports and Variables.
func Inspect(ctx context.Context, qemu *qmp.QEMU) (*Running, error) {
	q := qemu.Monitor()
	f := &Running{Process: qemu.Process()}
	st, err := qemu.QueryStatus(ctx)
	if err != nil {
		return nil, err
	}
	f.Status = st.Status
	if colo, err := qemu.QueryColo(ctx); err == nil {
		f.COLO = colo.Mode
	} else {
		f.COLO = "none"
		f.Blocked = append(f.Blocked, "it has no COLO: "+err.Error())
	}
	var mig struct {
		Status  string   `json:"status"`
		Blocked []string `json:"blocked-reasons"`
	}
	if err := q.Run(ctx, "query-migrate", nil, &mig); err != nil {
		return nil, err
	}
	f.Moving, f.Blocked = mig.Status, append(f.Blocked, mig.Blocked...)
	var objects []struct{ Name, Type string }
	if err := q.Run(ctx, "qom-list", map[string]string{"path": "/objects"}, &objects); err != nil {
		return nil, err
	}
	// qom-list gives the type of an object as child<TYPE>.
	for _, o := range objects {
		if len(o.Type) > len("child<>") && o.Type[:len("child<")] == "child<" {
			f.Objects = append(f.Objects, o.Type[len("child<"):len(o.Type)-1])
		}
	}
	var blocks []struct {
		Device   string `json:"device"`
		Qdev     string `json:"qdev"`
		Inserted *struct {
			Node   string `json:"node-name"`
			Driver string `json:"drv"`
			File   string `json:"file"`
			RO     bool   `json:"ro"`
			Image  struct {
				Size int64 `json:"virtual-size"`
			} `json:"image"`
		} `json:"inserted"`
	}
	if err := q.Run(ctx, "query-block", nil, &blocks); err != nil {
		return nil, err
	}
	for _, b := range blocks {
		// a drive without a medium
		if b.Inserted == nil {
			continue
		}
		name := cmp.Or(b.Qdev, b.Device)
		f.Disks = append(f.Disks, foreignDisk{
			Device: name, Node: b.Inserted.Node, Driver: b.Inserted.Driver, File: b.Inserted.File,
			Writable: !b.Inserted.RO, Size: b.Inserted.Image.Size,
		})
	}
	for _, tap := range f.Process.Taps {
		f.MayTap = cmp.Or(f.MayTap, qemu.MayDuplicate(tap))
	}
	if len(f.Process.Taps) > 1 {
		if f.Taps, err = qemu.CardTaps(ctx); err != nil {
			return nil, err
		}
	}
	processor, err := qemu.Processor(ctx)
	if err != nil {
		return nil, err
	}
	f.LateTimers = processor.Counter
	f.Machine, err = qemu.ReadMachine(ctx)
	return f, err
}

// NICArgs returns QEMU's arguments for the VM's network cards.
func NICArgs(p *config.Pair) []string {
	c := qmp.QEMUConfig{Binary: p.VM.QEMU}
	setNICs(&c, p)
	return c.NICArgs()
}
