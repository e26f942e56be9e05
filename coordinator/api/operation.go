package api

// OpRequest is the body of an operation on a VM. Each field is meant for the operations that its
// description names.
type OpRequest struct {
	// For stop, delete, restart and choose: how long the VM may take to shut itself down before it
	// is killed. Without it, the request fails after vm.grace, and the VM keeps running.
	Grace string `json:"grace,omitempty"`
	// For migrate: the destination host. For choose: the host whose disks are kept.
	Target string `json:"target,omitempty"`
	// For migrate: the role that the destination gets, speaker (the primary) or secondary. If it is
	// empty, a host that already runs the secondary becomes the primary, and any other host gets
	// the secondary.
	Role string `json:"role,omitempty"`
	// For maintenance: true turns it on, and false turns it off. For start: start even a deleted
	// VM.
	On bool `json:"on,omitempty"`
	// For start: start even from older disks, or start a VM that was released on another host,
	// where it may still run. For switchover and migrate: move even to a host that clients cannot
	// reach, or whose disks are damaged.
	Force bool   `json:"force,omitempty"`
	Why   string `json:"why,omitempty"` // for maintenance: the reason, as a sentence for the status
	// For restart: a reboot, which needs a VM that runs, and does not kill it even if grace is
	// given.
	Orderly bool `json:"orderly,omitempty"`
}

// HandoverRequest asks colod to prepare for the shutdown of its host.
type HandoverRequest struct {
	Within string `json:"within"` // how long the preparation may take, such as 5m
}
