package wiretext

// OpDrain is the operation by which the state machine of a VM learns that its host is drained, or
// resumed.
const OpDrain = "drain"

// Drained ends the reason of a VM's state on a drained host.
const Drained = "this host is drained, and colod host resume ends that"

// ExplainDrained is the refusal of a request that needs a drained host.
func ExplainDrained(host string) string {
	return "host " + host + " is drained; run colod host resume there"
}

// OpHoldStart is how the driver of a VM tells its state machine why the VM must not start now. With
// On it only waits for its turn. It is no operation of operators or of other hosts.
const OpHoldStart = "hold-start"
