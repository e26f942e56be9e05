package hostapi

// This file has what the daemon and the commands share about a host that is emptied for
// maintenance.

// DrainRoute is the route of the API that reads and replaces the [DrainState].
const DrainRoute = "/v1/drain"

// DrainState is what a host keeps from colod host drain until colod host resume has finished.
type DrainState struct {
	// Drained says that the host takes no VM and no secondary.
	Drained bool `json:"drained"`
	// Primaries are the VMs that ran on the host, and that are to return.
	Primaries []string `json:"primaries,omitempty"`
	// Secondaries are the VMs whose secondary was on the host.
	Secondaries []string `json:"secondaries,omitempty"`
	// Unsaved says why the state is not on the host's disk, so that a restart would lose it.
	// Requests need not have it.
	Unsaved string `json:"unsaved,omitempty"`
}
