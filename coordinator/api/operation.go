package api

// OpRequest is the body of an operation on a pair.
type OpRequest struct {
	Grace  string `json:"grace,omitempty"`  // stop, delete: how long the guest may take to shut itself down; default vm.grace
	Target string `json:"target,omitempty"` // migrate: the node
	Role   string `json:"role,omitempty"`   // migrate: speaker, secondary, or "" for what it is not yet
	On     bool   `json:"on,omitempty"`     // maintenance: on or off; start: a deleted guest too
	Force  bool   `json:"force,omitempty"`  // start: also from older disks, or a guest that was released on another node, where it may still run; switchover, migrate: also to a node that clients cannot reach, or whose disks are damaged
	Why    string `json:"why,omitempty"`    // maintenance: a sentence for the status
	// Orderly is for restart: a VM that does not shut down within grace is not killed, and the
	// request fails.
	Orderly bool `json:"orderly,omitempty"`
}

// HandoverRequest asks a node to prepare for the end of its host.
type HandoverRequest struct {
	Within string `json:"within"` // how long it may take, such as 5m
}
