package api

// This file has the JSON types of colod adopt and colod release. To adopt a VM is to take control
// of a QEMU that another program, such as libvirt, has started. To release a VM is the opposite.

// AdoptRequest asks colod to adopt a running QEMU, which colod has not started, as a VM's primary.
type AdoptRequest struct {
	// Path of a QMP socket of that QEMU, which no other program uses; if empty, the socket of the
	// QEMU that colod has released on this host.
	Monitor string `json:"monitor"`
	OOB     string `json:"oob,omitempty"` // path of a second QMP socket, for emergencies
	Log     string `json:"log,omitempty"` // file with QEMU's messages
	Check   bool   `json:"check"`         // only report whether the QEMU fits, and do not adopt it
	// Only return the command-line arguments with which QEMU creates devices that fit.
	Arguments bool `json:"arguments,omitempty"`
}

// AdoptAnswer says whether a running QEMU fits the VM's settings, and whether colod has adopted it.
type AdoptAnswer struct {
	Pair string `json:"pair"` // name of the VM
	PID  int    `json:"pid"`  // process ID of QEMU
	QEMU string `json:"qemu"` // version of QEMU
	Tap  string `json:"tap"`  // tap device of the first network card
	// Tap devices of further network cards.
	MoreTaps []string `json:"more_taps,omitempty"`
	Fits     bool     `json:"fits"`    // the QEMU can be adopted
	Misfits  []Misfit `json:"misfits"` // what prevents the adoption
	Adopted  bool     `json:"adopted"`
	// What works less well than in a QEMU that colod starts.
	Warnings []string `json:"warnings,omitempty"`
	// QEMU's command-line arguments for this VM, without network device, monitors and name.
	Arguments []string    `json:"arguments,omitempty"`
	Status    *PairStatus `json:"status,omitempty"` // the VM's status after the adoption
}

// Misfit is one thing that prevents the adoption of a running QEMU.
type Misfit struct {
	What string `json:"what"` // what does not fit
	Read string `json:"read"` // where colod has found this
	Cure string `json:"cure"` // how to fix it
}

// ReleaseRequest asks colod to stop managing a VM, and to leave its QEMU running.
type ReleaseRequest struct {
	// Release the VM even if that ends connections; this concerns the connections that have
	// survived a takeover, because colod has to rewrite their packets.
	Force bool `json:"force"`
}
